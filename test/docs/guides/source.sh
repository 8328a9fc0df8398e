# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
# shellcheck source=test/docs/tasks.sh
. "$repo/test/docs/tasks.sh"

export DOMAIN=guestbook.example.com
docker load --quiet --input build/guestbook/bases.tar >/dev/null
cp -r examples/guestbook .
cd guestbook || exit

follow the-application
follow deploy-it
check "the page shows the example's file" diff compose.yaml "$repo/examples/guestbook/compose.yaml"
await deploy-it-2
db=$(running guestbook_db ID)
follow change-it
fails change-it-2
follow change-it-3
web=$(running guestbook_web ID)
fails when-a-migration-fails
check "the old tasks still run" prints "$web" running guestbook_web ID
follow go-back
follow go-back-2
check "the old code runs" prints $'Welcome to the Guestbook\nNice place' curl -fsS "https://$DOMAIN"
check "the database keeps its task" runs guestbook_db 1 ID "$db"
