#!/usr/bin/env bash
# Installs what virtual machines for tests need, and downloads their kernels. Does nothing if nothing is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
../../tools/setup.sh vm
./kernel.sh 6.12
./kernel.sh 6.1
