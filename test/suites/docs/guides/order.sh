# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/jobs.md
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

follow wait-for-other-services
old=$(running shop_web ID)

fails run-a-command-before-a-new-version
check "the old task still serves" prints "$old" running shop_web ID

follow with-the-docker-client
# A step has no slot, and must not be taken for the replica.
updated() {
	meshctl service ps --format '{{.Name}} {{.Image}} {{.CurrentState}}' shop_web | grep 'shop_web\.1 .*:2\.0 Running' && return
	meshctl service logs --tail 3 shop_web
	meshctl stack ps --no-trunc --format '{{.Name}} {{.Node}} {{.DesiredState}} {{.CurrentState}} {{.Error}}' shop
	meshctl service inspect --format '{{json .UpdateStatus}}' shop_web
	return 1
}
check "the new version starts after a step that uses the network" within updated
check "the migration has run once" prints 1 grep -c . <(meshctl service ps -q shop_migrate)
