# pjdfstest holds system calls to POSIX. It fails where a test does that is not listed in pjdfstest.toml, or passes that is.
work() {
  chmod 755 "$HOME"
  NO_COLOR=1 pjdfstest -c "$scripts/pjdfstest.toml" -p "$PWD" | grep -A1 -E 'FAILED|UNEXPECTEDLY|^Summary'
}

check() {
  find . -mindepth 1 | diff /dev/null -
}
