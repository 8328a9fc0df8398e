# shellcheck shell=bash
# test/suites/hosts/setup.sh and packages.sh run the blocks that install packages.
released() { [[ $(meshctl swarm level | xargs) =~ ^Level:\ [0-9]+\ Supported:\ [0-9]+$ ]]; }

follow versions
follow keep-the-way-back-open
follow keep-the-way-back-open-2
check "nobody holds the level" released
