import { Page } from "../parts/page"
import { Empty } from "../parts/states"
import { link } from "../route"

/** Gone is the page of an object that does not exist, or not any more. */
export const Gone = ({ kind }: { kind: string }) => (
  <Page title={`No such ${kind}`}>
    <Empty title={`This ${kind} does not exist.`}>
      <p>
        It may have been removed. <a href={link([`${kind}s`])}>Show all {kind}s</a>
      </p>
    </Empty>
  </Page>
)
