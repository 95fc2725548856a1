# vim saves in place and by moving the old file away, with its swap file; sed saves by renaming a new file over the old.
rounds=$(scaled 50 2)

prepare() {
  echo 0 > text
  chmod 640 text
}

work() {
  for n in $(seq 1 3 $((3 * rounds))); do
    vim -u NONE -i NONE -N -es --cmd 'set updatecount=1 backupskip= backupcopy=yes' -c "\$put ='$n'" -c wq text
    vim -u NONE -i NONE -N -es --cmd 'set updatecount=1 backupskip= backupcopy=no' -c "\$put ='$((n + 1))'" -c wq text
    sed -i "\$a $((n + 2))" text
  done
}

check() {
  seq 0 $((3 * rounds)) | diff text -
  test "$(ls -A) $(stat -c %a text)" = "text 640"
}
