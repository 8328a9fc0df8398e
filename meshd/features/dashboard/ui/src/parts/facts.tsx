import type { ComponentChildren } from "preact"

/** Facts is a list of names and values. Facts without a value are left out. */
export const Facts = ({ facts }: { facts: Record<string, ComponentChildren> }) => (
  <dl class="fact-list">
    {Object.entries(facts)
      .filter(([, value]) => value !== undefined && value !== "" && value !== false)
      .map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
  </dl>
)

/** Labels shows labels as Docker's commands write them. */
export const Labels = ({ labels = {} }: { labels: Record<string, string> | undefined }) => (
  <ul class="labels">
    {Object.entries(labels)
      .sort()
      .map(([name, value]) => (
        <li key={name}>
          <code>{value === "" ? name : `${name}=${value}`}</code>
        </li>
      ))}
  </ul>
)
