#!/usr/bin/env bash
# packaging/release publishes everything but a port that fails. Stubs stand in for the builds, the tests, Docker and GitHub.
. "$(dirname "$0")/../../harness/shell/base.sh"
cd "$work"
install -D "$root/packaging/release" packaging/release
printf '[workspace.package]\nversion = "1.2.3"\n' >Cargo.toml
touch CHANGELOG.md

cat >stub <<'SH'
#!/usr/bin/env bash
call="${0##*/} $*"
echo "$call" >>calls
[[ $call != $FAILING ]] || exit 1
folder=${call##*DIST=}
case $call in
  rustc*) echo / ;;
  uname*) echo x86_64 ;;
  dpkg*) echo amd64 ;;
  tar*) [ -e "$3" ] ;;
  'make zip'*) install -D /dev/null "$folder/keplerfs-1.2.3-windows-amd64.zip" ;;
  make*)
    echo "ui $VITE_KEPLER_IMAGE $VITE_KEPLER_DOWNLOADS" >>calls
    install -D /dev/null "$folder/keplerfs-1.2.3-linux-arm64.tar.gz"
    ;;
esac
SH
for program in bin/{cargo,docker,dpkg,gh,make,rustc,tar,uname} tests/release/ports/{arm64-{package,repair,units},windows} dist/installed/bin/kepler; do
  install -D stub "$program"
done
mkdir dist/release
touch dist/release/keplerfs{_1.2.3_amd64.deb,-1.2.3-linux-amd64.tar.gz}
export PATH=$work/bin:$PATH DIST=dist IMAGE=registry.invalid/Kepler DOWNLOADS=https://downloads.invalid
image=registry.invalid/kepler

# publishes FAILING STATUS ARCHIVES IMAGES: the result if the calls that match the pattern FAILING fail.
publishes() {
  local status=0 archives images
  : >calls
  FAILING=$1 packaging/release ports checksums image publish >log 2>&1 || status=$?
  [ $status = "$2" ] || fail "'$1' ends with $status: $(cat log)"
  archives=$(grep '^gh release' calls | grep -oE '(linux|windows)-a..64' | xargs) || fail "'$1' stops the release"
  [ "$archives" = "$3" ] || fail "'$1' publishes the archives $archives"
  images=$(grep -F -- "--tag $image:1.2.3 --tag $image:latest" calls | grep -o 'a..64' | xargs) || fail 'a tag is missing'
  [ "$images" = "$4" ] || fail "'$1' publishes the images $images"
}

publishes nothing 0 'linux-amd64 linux-arm64 windows-amd64' 'amd64 arm64'
grep -qxF "ui $image:1.2.3 $DOWNLOADS" calls || fail 'the web UI is built without the addresses'
publishes 'make*aarch64*' 1 'linux-amd64 windows-amd64' amd64
publishes 'arm64-repair*' 1 'linux-amd64 windows-amd64' amd64
publishes 'windows*' 1 'linux-amd64 linux-arm64' 'amd64 arm64'
publishes 'docker run*arm64*' 1 'linux-amd64 linux-arm64 windows-amd64' amd64
ok 'a port that fails is left out, and fails the check at its end'
