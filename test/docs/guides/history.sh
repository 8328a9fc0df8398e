# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
# shellcheck source=test/docs/tasks.sh
. "$repo/test/docs/tasks.sh"

follow deploy-the-first-version
check "the deployed file has no changes" prints "No changes." meshctl stack diff -c stack.yaml shop
old=$(running shop_web ID)
fails see-what-would-change
check "the tasks are untouched" prints "$old" running shop_web ID
follow list-the-deploys
check "the new image runs" within runs shop_web 2 Image :1.1
check "with the new config" prints Sale meshctl service exec shop_web cat /banner
follow roll-back
check "the old image runs" runs shop_web 2 Image :1.0
check "with the old config" prints Welcome meshctl service exec shop_web cat /banner
