#!/usr/bin/env bash
# The Debian package has no errors or warnings from lintian.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand dpkg-deb lintian

package "$built"
# Only the packages of the tests are uncompressed.
lintian --allow-root --fail-on error,warning --suppress-tags=uses-no-compression-for-{control,data}-tarball "$work"/dist/*.deb
ok "lintian accepts the package"
