/** quote returns a word as a shell reads it. Plain words stay as they are. */
export function quote(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`
}

const commandOf =
  (program: string) =>
  (...args: (string | number)[]) =>
    [program, ...args.map(a => quote(String(a)))].join(" ")

/** docker and meshctl return a command line. */
export const docker = commandOf("docker")
export const meshctl = commandOf("meshctl")
