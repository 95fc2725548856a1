#!/usr/bin/env bash
# stopped.sh with the data of 0.5.0.
ARCHIVE=unfinished-3 exec "$(dirname "$0")/stopped.sh"
