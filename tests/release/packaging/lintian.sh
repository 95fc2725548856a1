#!/usr/bin/env bash
# The Debian package has no errors or warnings from lintian.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand dpkg-deb lintian

package "$built"
lintian --allow-root --fail-on error,warning "$work"/dist/*.deb
ok "lintian accepts the package"
