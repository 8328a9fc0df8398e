# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/stacks.md
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

follow deploy-a-stack
check "the deployed file has no changes" prints "No changes." meshctl stack diff -c stack.yaml shop
old=$(running shop_web ID)
fails see-what-would-change
check "the tasks are untouched" prints "$old" running shop_web ID
follow change-a-stack
follow undo-a-deploy
follow undo-a-deploy-2
check "the old image runs" runs shop_web 2 Image :1.0

# The same with a config and the docker client.
cat >sale.yaml <<'END'
services:
  web:
    image: registry.example.com/shop/web:${VERSION:-1.0}
    ports: ["${PORT:-8081}:8080"]
    configs: [banner]
    deploy:
      replicas: ${REPLICAS:-2}
      placement: {max_replicas_per_node: 1}
configs:
  banner: {file: banner.txt}
END
echo Welcome >banner.txt
check "a stack with a config" meshctl stack deploy --detach=false -c sale.yaml sale
echo Sale >banner.txt
PORT=9090 REPLICAS=4 check "the preview asks the scheduler" \
	exits_with 2 'content changes.*Replicas: 2 -> 4.*Port: .*starts 1 task.*cannot place 1 task' meshctl stack diff -c sale.yaml sale
VERSION=1.1 check "docker deploys" docker stack deploy --detach=false -c sale.yaml sale
check "the history has that deploy" mentions 'banner, web.*banner, web' meshctl stack history sale
check "the new image runs" within runs sale_web 2 Image :1.1
check "with the new config" prints Sale meshctl service exec sale_web cat /banner
check "a rollback" mentions "update config sale_banner" meshctl stack rollback sale
check "the old image runs" runs sale_web 2 Image :1.0
check "with the old config" prints Welcome meshctl service exec sale_web cat /banner
