# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/laptop.md
. "$repo/test/suites/docs/requests.sh"

export PGPASSWORD=teapot
echo "$PGPASSWORD" | meshctl secret create password - >/dev/null
meshctl service create --detach --name shop_web registry.example.com/shop/web:1.0 >/dev/null
meshctl service create --quiet --name shop_db --constraint node.hostname==node3 --secret password --env POSTGRES_PASSWORD_FILE=/run/secrets/password \
	--health-cmd 'pg_isready --host 127.0.0.1' --health-interval 1s --health-start-period 2m postgres:17 >/dev/null
serves forward-a-port
forwards_two() { [ "$(timeout --signal INT 3 meshctl forward 15432:shop_db.1:5432 0:shop_web:8080 2>&1 | grep -c ^Forwarding)" = 2 ]; }
check "one command forwards to a slot, and from a free port" within forwards_two

meshctl forward shop_db:5432 >/dev/null &
trap 'kill $!' EXIT
await forward-a-port-2
check "the client is not a trusted one" prints '^10\.' psql -h ::1 -U postgres -Atc 'SELECT inet_client_addr()'
meshctl service restart --quiet shop_db >/dev/null
follow forward-a-port-2
