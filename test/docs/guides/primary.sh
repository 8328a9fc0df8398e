# shellcheck shell=bash disable=SC2034 # lab.sh reads page
page=docs/databases.md

export REDIS_IMAGE=redis:8
follow fail-over-to-a-replica
check "the replicas have the write" within prints hello meshctl service exec kv_db redis-cli -h replicas.db get greeting
check "and take none" prints READONLY meshctl service exec kv_db redis-cli -h replicas.db set greeting hi
