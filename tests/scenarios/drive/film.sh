# A film of ten minutes is played from its middle at its own pace, and has the frames that it has on a disk.
play() { ffmpeg -nostdin -v error -xerror "${@:2}" -ss 300 -i "$1" -t 12 -f framemd5 -; }

prepare() {
  ffmpeg -nostdin -v error -f lavfi -i 'testsrc2=s=640x360:d=7,noise=alls=30:allf=t' -c:v mpeg4 -b:v 6M "$disk/scene.mp4"
  ffmpeg -nostdin -v error -stream_loop -1 -i "$disk/scene.mp4" -t 600 -c copy "$disk/film.mp4"
  cp "$disk/film.mp4" .
}

work() {
  play film.mp4 -re > "$disk/frames"
}

check() {
  test "$(grep -vc '^#' "$disk/frames")" = 300
  play "$disk/film.mp4" | diff "$disk/frames" -
}
