import type { ComponentChildren } from "preact"
import { useEffect } from "preact/hooks"

interface Props {
  title: string
  /** heading is shown instead of the title, which then only names the window. */
  heading?: ComponentChildren
  /** above is a line above the title, such as the kind of an object. */
  above?: ComponentChildren
  /** facts are shown in a line below the title. */
  facts?: ComponentChildren
  actions?: ComponentChildren
  children: ComponentChildren
}

/** Page is the frame of every page: its title, what can be done, and the content. */
export function Page({ title, heading, above, facts, actions, children }: Props) {
  useEffect(() => {
    document.title = `${title} · meshd`
  }, [title])
  return (
    <>
      <header class="title">
        <div>
          {above && <p class="above">{above}</p>}
          <h1 tabIndex={-1}>{heading ?? title}</h1>
          {facts && <p class="facts">{facts}</p>}
        </div>
        {actions && <div class="actions">{actions}</div>}
      </header>
      {children}
    </>
  )
}

export const Section = ({
  title,
  more,
  children,
}: {
  title: string
  more?: ComponentChildren
  children: ComponentChildren
}) => (
  <section class="section">
    <header>
      <h2>{title}</h2>
      {more}
    </header>
    {children}
  </section>
)
