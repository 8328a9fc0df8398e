import { hasRole } from "../data/api"
import { Command } from "../parts/copy"
import { Empty } from "../parts/states"

/** NoServices tells how to create the first service. */
export const NoServices = () =>
  !hasRole("admin") ? (
    <Empty title="No services yet">The services of your stacks appear here once they are deployed.</Empty>
  ) : (
    <Empty title="No services yet">
      <p>A service runs an image on the nodes of the cluster. This one responds on port 8080 of every node:</p>
      <Command text="docker service create --name web --replicas 2 --publish 8080:80 nginx" />
      <p class="quiet-text">It appears here as soon as it exists.</p>
    </Empty>
  )
