# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/images.md
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

export DOMAIN=guestbook.example.com
docker load --quiet --input build/guestbook/bases.tar >/dev/null
cp -r examples/guestbook .
cd guestbook || exit

follow from-source-to-running
follow deploy-it
check "the page shows the example's file" diff compose.yaml "$repo/examples/guestbook/compose.yaml"
await deploy-it-2
db=$(running guestbook_db ID)
follow change-it
check "a preview builds" exits_with 2 'update config.*Image: .*first waits for db:healthy.*pre-start hook.*replaces 3 tasks' \
	meshctl stack diff --build --quiet -c compose.yaml guestbook
follow change-it-2
web=$(running guestbook_web ID)
echo 'CREATE INDEX ON entries (dya);' >migrations/003-index.sql
check "a failed migration shows its log" exits_with 1 'paused because pre-start step.*"dya" does not exist' \
	meshctl compose up --build --quiet
check "the old tasks still run" prints "$web" running guestbook_web ID
check "the history notes it" mentions "db, settings, web.*not rolled out" meshctl stack history guestbook
check "a rollback to the first deploy" meshctl stack rollback guestbook 1
check "the old code runs" prints $'Welcome to the Guestbook\nNice place' curl -fsS "https://$DOMAIN"
check "the database keeps its task" runs guestbook_db 1 ID "$db"
