# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/volumes.md
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

follow import-and-export
check "a service starts with it" meshctl service create --quiet --name web --init --mount source=site,target=/www busybox httpd -f -h /www
follow import-and-export-2
check "the export has the file of the running task" grep index.html "$repo/build/manual/output/volumes.md#import-and-export-2"
meshctl service exec web mv /www/index.html /www/other.html
check "an import keeps the former data" mentions "former data stays in volume site.old-" meshctl volume import site site.tar --yes
check "the task has the imported file" meshctl service exec web grep Hello /www/index.html
tar -czf folder.tar.gz site
check "a compressed archive" meshctl volume import copy folder.tar.gz --strip-components 1
check "the folder was stripped" docker run --rm -v copy:/copy busybox grep Hello /copy/index.html
