#!/usr/bin/env bash
# upgrade.sh with the data of 0.6.0.
ARCHIVE=folder-5 exec "$(dirname "$0")/upgrade.sh"
