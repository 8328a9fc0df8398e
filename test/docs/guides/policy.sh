# shellcheck shell=bash disable=SC2154
. "$repo/test/docs/requests.sh"

follow learn-the-rules
await learn-the-rules-2
follow learn-the-rules-3
follow turn-them-on
fails turn-them-on-2
follow learn-the-rules-2
follow check-that-they-hold
follow check-that-they-hold-2

for node in node{1,2,3}; do check "visitors reach web at $node" status_is 200 "http://$(address "$node"):8080/"; done
follow visitors
for node in node{1,2,3}; do check "others are refused at $node" curl_exits 7 "http://$(address "$node"):8080/"; done
follow deny-by-default
follow turn-it-off
check "web reaches the cache again" within prints '^[+]OK' meshctl service exec shop_web sh -c 'echo quit | nc cache 6379'
