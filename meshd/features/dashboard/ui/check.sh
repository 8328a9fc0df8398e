#!/bin/sh
# check.sh installs the tools, checks and tests the dashboard's page, and fails if dist/ is not what the sources build.
set -e
cd "$(dirname "$0")"
npm ci --ignore-scripts --no-audit --no-fund
npm run --silent types
npm run --silent lint
npm test --silent
npm run --silent build
if [ -n "$(git status --porcelain dist)" ]; then
  git --no-pager diff --stat dist
  echo "dist/ differs from what the sources build: run 'npm run build' in $(pwd) and commit dist/" >&2
  exit 1
fi
