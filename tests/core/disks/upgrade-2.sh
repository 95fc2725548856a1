#!/usr/bin/env bash
# upgrade.sh with the data of 0.6.0.
ARCHIVE=unequal-2 exec "$(dirname "$0")/upgrade.sh"
