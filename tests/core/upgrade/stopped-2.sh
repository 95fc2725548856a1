#!/usr/bin/env bash
# stopped.sh with the data of 0.2.0 (17f96db2).
ARCHIVE=unfinished-2 exec "$(dirname "$0")/stopped.sh"
