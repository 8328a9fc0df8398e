# shellcheck shell=bash
follow fill-a-volume
follow fill-a-volume-2
follow export-a-volume
meshctl service exec web mv /www/index.html /www/other.html
follow replace-the-data
check "the task has the imported file" meshctl service exec web grep Hello /www/index.html
follow archives-of-other-programs
check "the folder was stripped" docker run --rm -v copy:/copy busybox grep Hello /copy/index.html
