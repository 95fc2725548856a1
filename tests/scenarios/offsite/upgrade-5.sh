#!/usr/bin/env bash
# upgrade.sh with the data of 0.6.0.
ARCHIVE=family-5 exec "$(dirname "$0")/upgrade.sh"
