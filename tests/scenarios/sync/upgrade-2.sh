#!/usr/bin/env bash
# upgrade.sh with the data of 0.3.0.
ARCHIVE=folder-2 exec "$(dirname "$0")/upgrade.sh"
