#!/usr/bin/env bash
# upgrade.sh with the data of 0.5.0.
ARCHIVE=folder-4 exec "$(dirname "$0")/upgrade.sh"
