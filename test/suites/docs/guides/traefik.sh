# shellcheck shell=bash disable=SC2154
. "$repo/test/suites/docs/requests.sh"

# test/suites/swarmimport/traefik.sh runs the steps of the move, with a real Traefik.
follow translate-the-labels
await translate-the-labels-2
check "the shop is public" within status_is 200 https://shop.example.com
check "/admin is for the office" body_has 'Clients of your network' https://shop.example.com/admin

follow closed-routers
await closed-routers-2
check "the closed router rejects requests" within body_has 'is blocked' https://shop.example.com/admin
check "the other one still serves" within status_is 200 https://shop.example.com
meshctl swarm update --traefik-labels off >/dev/null
