#!/usr/bin/env bash
# Installs what virtual machines for tests need, and downloads their kernels. Does nothing if nothing is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
../setup.sh vm
./kernel.sh 6.12
./kernel.sh 6.1
./kernel.sh 5.10 || true # Debian 11 may be removed from the archive's servers. run.sh skips its kernel in that case.
