#!/usr/bin/env bash
# upgrade.sh with the data of 0.4.0.
ARCHIVE=family-3 exec "$(dirname "$0")/upgrade.sh"
