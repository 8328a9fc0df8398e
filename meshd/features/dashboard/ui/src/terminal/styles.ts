/**
 * allowStyles lets xterm.js set styles that the page's security policy forbids in HTML: it writes style elements and
 * attributes. The policy allows the same through objects, so new elements do that until the returned function is called.
 */
export function allowStyles(): () => void {
  document.createElement = createElement as Document["createElement"]
  return () => {
    Reflect.deleteProperty(document, "createElement") // the one of the prototype is back
  }
}

const create = (name: string): HTMLElement => Document.prototype.createElement.call(document, name)

function createElement(name: string): HTMLElement {
  if (name === "style") return createStyle()
  const element = create(name)
  element.setAttribute = setAttribute
  return element
}

/** createStyle returns an element whose text becomes a style sheet of the document until the element is removed. */
function createStyle(): HTMLElement {
  const element = create("template")
  const sheet = new CSSStyleSheet()
  document.adoptedStyleSheets.push(sheet)
  Object.defineProperty(element, "textContent", { set: text => sheet.replaceSync(text) })
  element.remove = () => {
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter(s => s !== sheet)
    Element.prototype.remove.call(element)
  }
  return element
}

function setAttribute(this: HTMLElement, name: string, value: string) {
  if (name === "style") this.style.cssText = value
  else Element.prototype.setAttribute.call(this, name, value)
}
