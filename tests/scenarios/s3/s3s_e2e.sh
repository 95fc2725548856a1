#!/usr/bin/env bash
# The independent tests of s3s: all but those of what is not there.
. "$(dirname "$0")/lib.sh"
export AWS_ENDPOINT_URL=${endpoints[0]} AWS_REGION=$AWS_DEFAULT_REGION

# It fails as long as one does. Groups are no tests.
{ s3s-e2e 2>/dev/null || true; } | sed -nE 's/^(PASSED|FAILED) .*\[(.*\/test_.*)\]$/\1 \2/p' > results
grep --count PASSED results
diff - <(sed -n 's/^FAILED //p' results | sort) >&2 <<END
Advanced/STS/test_assume_role
END
