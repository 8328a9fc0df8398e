# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

follow deploy-a-stack
check "web reaches Redis by its short name" prints $'+OK\r' meshctl service exec shop_web sh -c 'echo QUIT | nc -w 10 cache 6379'
check "the services are listed" mentions 'shop_cache +replicated.*shop_web +replicated' meshctl stack services shop
cache=$(running shop_cache ID)
follow change-a-stack
check "web runs the new image" runs shop_web 2 Image :1.1
check "Redis keeps its task" runs shop_cache 1 ID "$cache"
follow variables
check "the exported variable counts" grep web:2.0 "$repo/build/manual/output/stacks.md#variables"
check ".env alone stops the command" grep "export VERSION" <(meshctl stack config -c stack.yaml 2>&1)
rm .env
node=$(running shop_cache Node)
follow rename-a-service-a-volume-or-a-stack
check "the renamed service runs with the volume" runs shop_redis 1 Node "$node"
follow remove-a-stack
check "the volume remains" on "$node" docker volume inspect shop_cache
