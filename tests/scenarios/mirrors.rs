//! `sync`, `put` and `get` never lose or mix a file behind exit code 0, and their guard rails hold.

mod rsync;

use std::os::unix::fs::FileExt as _;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, SECRETS, binary, is_full};
use kepler_tests::command::text;
use kepler_tests::mount::Mount;
use kepler_tests::programs::{demand, demand_root};
use kepler_tests::situations::sign_in;
use tempfile::TempDir;

/// Shell functions for the scripts. `exits` and `asked` leave the command's output in the file `$OUT`.
const PRELUDE: &str = r#"
trap 'echo "failed at line $LINENO: $BASH_COMMAND"; cat "$OUT"' ERR
exits() { local want=$1 got=0; shift; "$@" >"$OUT" 2>&1 || got=$?; [ $got = "$want" ]; }
asked() { exits "$1" script -qec "$3" /dev/null <<<"$2"; }
said() { grep -qF -- "$1" "$OUT"; }
stored() { [ "$(kepler ls -r "$1" | grep -v '/$' | xargs)" = "$2" ]; }
"#;

/// A single node, and a user with a folder and a home of their own.
struct Desk {
    cluster: Cluster,
    folder: TempDir,
    home: TempDir,
}

impl Desk {
    /// The desk of a member, who may also write these folders.
    async fn new(shared: &[&str]) -> Result<Self> {
        let mut cluster = Cluster::start_with(1, &SECRETS).await?;
        sign_in(&mut cluster, shared).await?;
        Self::at(cluster)
    }

    /// For commands on the top folder of the store, which no member may write.
    async fn of_operator() -> Result<Self> {
        Self::at(Cluster::start(1).await?)
    }

    fn at(cluster: Cluster) -> Result<Self> {
        Ok(Self { cluster, folder: tempfile::tempdir()?, home: tempfile::tempdir()? })
    }

    fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.folder).env("KEPLER_URL", self.cluster.nodes[0].url());
        command.env("HOME", self.home.path()).env_remove("XDG_STATE_HOME").env_remove("KEPLER_TOKEN");
        command.envs(self.cluster.nodes[0].member_key().map(|key| ("KEPLER_TOKEN", key)));
        command
    }

    /// Runs a script that fails at its first failing command.
    fn sh(&self, script: &str) -> Result<()> {
        let programs = binary("kepler").parent().context("in a folder")?.to_owned();
        let mut bash = self.command("bash");
        bash.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH")?));
        bash.env("OUT", self.home.path().join("out"));
        let out = bash.args(["-euo", "pipefail", "-c", &format!("{PRELUDE}umask 022; {script}")]).output()?;
        ensure!(out.status.success(), "{}{}", text(&out.stdout), text(&out.stderr));
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_keeps_changing_is_reported_and_never_stored_as_a_mixture() -> Result<()> {
    let desk = Desk::new(&["d/"]).await?;
    desk.sh("mkdir d; echo good > d/f; kepler sync -q d kepler:d")?;
    let file = std::fs::File::options().write(true).open(desk.folder.path().join("d/f"))?;
    let stop = AtomicBool::new(false);
    // The second size is sent in parts.
    let sizes = [(256 << 10, "256K")].into_iter().chain(is_full().then_some((256 << 20, "0")));
    for (size, limit) in sizes {
        file.set_len(size)?;
        stop.store(false, Ordering::Relaxed);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for round in (0_u64..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                    file.write_all_at(&round.to_le_bytes(), 0).expect("written");
                    std::thread::sleep(std::time::Duration::from_millis(5));
                }
            });
            let checked = desk.sh(&format!(
                r#"exits 1 kepler sync d kepler:d --bwlimit {limit}; said 'changed while it was read, in 3 attempts'
                exits 1 kepler put d/f d/f --bwlimit {limit}; said 'changed while it was read'
                [ "$(kepler cat d/f)" = good ]"#
            ));
            stop.store(true, Ordering::Relaxed);
            checked
        })?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_changes_once_is_sent_again_with_its_new_time() -> Result<()> {
    Desk::new(&["d/"]).await?.sh(
        r#"mkdir d; head -c 300000 /dev/urandom > d/f; head -c 300000 /dev/urandom > new
        kepler sync -q d kepler:d --bwlimit 100K &
        until ls -l /proc/$!/fd | grep 'd/f$' >/dev/null; do kill -0 $!; sleep .01; done; sleep .2
        kill -STOP $!; dd if=new of=d/f conv=notrunc status=none; kill -CONT $!; wait $!
        kepler cat d/f | cmp - new
        exits 0 kepler sync d kepler:d; said '0 files sent'"#,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn recursive_commands_stay_out_of_mounts() -> Result<()> {
    let desk = Desk::of_operator().await?;
    desk.sh("echo precious | kepler put -q - photos/a; echo x | kepler put -q - other/at/new")?;
    desk.sh("for name in both/a both/a/b; do echo x | curl -sf -H 'Kepler-Client: t' -T - $KEPLER_URL/v1/files/$name; done")?;
    let mount = Mount::new(&desk.cluster.nodes[0].url(), &[])?;
    desk.sh(&format!(
        r#"at='{}'; top=$(dirname "$at"); echo d > "$top/doc"; rules=(--exclude '.*')
        exits 0 kepler sync "$top" kepler:home "${{rules[@]}}"; said 'left out at/: a KeplerFS mount'; stored home home/doc
        exits 0 kepler sync kepler:home "$top" --delete "${{rules[@]}}"; stored photos photos/a
        exits 1 kepler sync kepler:other "$top"; said 'into a KeplerFS mount'
        exits 1 kepler get -r other "$top"; said 'into a KeplerFS mount'; exits 3 kepler stat new
        exits 2 kepler sync kepler:home "$at" --delete; said overlaps; stored photos photos/a
        exits 1 kepler sync "$at/both" kepler:both --delete; said 'may hide it'; stored both 'both/a both/a/b'
        mkdir p; echo p > p/f; ln -s "$at/photos" p/link; exits 0 kepler put -r p put; said 'KeplerFS mount'; stored put put/f

        mkdir -p x/disk; mount -t tmpfs tmpfs x/disk; trap 'umount x/disk' EXIT; echo 1 > x/disk/f; echo 2 > x/g
        kepler sync x kepler:x --one-file-system -q; stored x x/g
        kepler put -q -r -x x px; stored px px/g
        kepler sync -q kepler:x x --delete -x; [ -e x/disk/f ]
        kepler sync -q x kepler:x; rm x/disk/f; kepler sync -q x kepler:x --delete -x; stored x 'x/disk/f x/g'
        kepler get -q -r -x x x; [ ! -e x/disk/f ]"#,
        mount.path("").display()
    ))?;
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_ignores_case_loses_nothing_silently() -> Result<()> {
    demand_root("loop devices")?;
    demand("mkfs.exfat")?;
    demand("mount.exfat-fuse")?;
    let desk = Desk::new(&["twins/", "s/"]).await?;
    let has_loop = desk.command("losetup").arg("-f").output().is_ok_and(|out| out.status.success());
    ensure!(has_loop, kepler_tests::not_here("loop devices"));
    desk.sh(
        r#"truncate -s 16M image; mkfs.exfat image; loop=$(losetup -f --show image); mkdir usb
        trap 'umount usb; losetup -d $loop' EXIT; mount.exfat-fuse $loop usb
        mkdir -p twins/{Dir,dir}; for name in IMG.JPG img.jpg Dir/f dir/f; do echo $name > twins/$name; done
        kepler sync -q twins kepler:twins
        for round in 1 2; do
            exits 1 kepler sync kepler:twins usb/s --delete; said 'ignores case'; said '2 of'
            exits 1 kepler get -r twins usb/g; said 'ignores case'
            for copy in usb/s usb/g; do
                [ "$(find $copy -type f | wc -l)" = 2 ]; (cd $copy; for f in *.* */f; do [ "$(cat $f)" = $f ]; done)
            done
        done

        mkdir -p s/{docs,Pics}; for name in taxes Zoo docs/a Pics/b; do echo $name > s/$name; done
        kepler sync -q s kepler:s; kepler sync -q kepler:s usb/r
        mv s/taxes s/Taxes; mv s/Zoo s/zoo; mv s/docs s/Docs; mv s/Pics s/pics
        kepler sync -q s kepler:s --delete; exits 0 kepler sync kepler:s usb/r --delete; diff -r s usb/r

        echo 1 > 's/what?'; ln -s zoo s/link; kepler sync -q s kepler:s
        exits 1 kepler sync kepler:s usb/r --delete; said 'what?'; said 'link:'; [ -e usb/r/zoo ]"#,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_targets_and_the_store_prefix_work_in_every_command() -> Result<()> {
    Desk::of_operator().await?.sh(
        r#"for name in a b c; do echo $name > $name; done
        kepler mkdir kepler:docs; kepler put a docs; kepler put b kepler:docs; kepler put c kepler:
        kepler cp kepler:c docs; kepler mv c kepler:d; kepler mv d docs; stored kepler: 'docs/a docs/b docs/c docs/d'
        kepler cp -r docs/a kepler:; kepler append b kepler:a; [ "$(kepler cat kepler:/a | xargs)" = 'a b' ]
        for verb in ls du find; do kepler $verb kepler:docs; done
        for verb in stat locate get rm; do kepler $verb kepler:docs/d; done
        exits 2 kepler put - docs < a; exits 2 kepler append a docs
        exits 2 kepler get docs/a kepler:x; exits 2 kepler put kepler:docs/a x; exits 2 kepler rm -r kepler:
        for verb in get cat rm; do exits 3 kepler $verb docs; said 'is a folder'; said ' -r'; done
        exits 3 kepler cp docs x; said ' -r'
        kepler put a kepler:kepler:odd; exits 0 kepler ls; said kepler:odd
        kepler get kepler:kepler:odd ./kepler:odd; cmp a kepler:odd; kepler rm kepler:kepler:odd
        stored '' 'a docs/a docs/b docs/c'"#,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_and_holes_come_back_and_what_does_not_is_reported() -> Result<()> {
    demand("setfattr")?;
    Desk::new(&["a/"]).await?.sh(
        r#"mkdir -p a/dir; echo s > a/dir/private; chmod 600 a/dir/private; chmod 700 a/dir
        truncate -s 5M a/image; echo data | dd of=a/image seek=99 conv=notrunc status=none
        echo 1 > a/one; ln a/one a/two; setfattr -n user.tag -v red a/image; touch -d 2011-01-01 a/dir/private a/dir
        exits 0 kepler sync a kepler:a; said 'separate files'; said 'attributes and ACLs are not kept: image'
        kepler get -r a got; kepler get a/dir/private single; kepler sync kepler:a synced
        [ "$(stat -c '%a %.10y' got/dir got/dir/private single | xargs)" = '700 2011-01-01 600 2011-01-01 600 2011-01-01' ]
        for copy in got synced; do cmp a/image $copy/image; [ "$(du -k $copy/image | cut -f1)" -lt 1024 ]; done

        echo today > synced/one; touch -d tomorrow synced/one; kepler sync -q synced kepler:a
        kepler sync a kepler:a --update -q; [ "$(kepler cat a/one)" = today ]
        exits 0 kepler --json sync a kepler:a --force; said '"warning":"replaced_newer"'
        kepler sync kepler:a synced -u; [ "$(cat synced/one)" = today ]
        exits 0 kepler sync kepler:a synced; said 'replace newer ones: one'
        setfattr -n user.tag -v blue synced/dir/private single
        echo edited | kepler put -q - a/dir/private; kepler sync -q kepler:a synced; kepler get a/dir/private single
        [ "$(getfattr --only-values -n user.tag synced/dir/private single)" = blueblue ]
        [ "$(stat -c %a synced/dir/private) $(cat synced/dir/private)" = '600 edited' ]

        mkdir a/$'caf\xe9'; touch a/$'caf\xe9/only' a/$'Icon\r'; mkfifo a/pipe
        exits 0 kepler sync kepler:a a --delete; said 'not deleted'; ls a/$'caf\xe9/only' a/$'Icon\r' a/pipe"#,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_is_asked_before_a_large_deletion() -> Result<()> {
    Desk::of_operator().await?.sh(
        r#"mkdir d empty; touch d/{a,b,c,d}; kepler sync -q d kepler:d; all='d/a d/b d/c d/d'
        asked 1 n 'kepler sync empty kepler:d --delete'; said 'is its disk mounted'; stored d "$all"
        asked 1 '' 'kepler rm -r d'; said 'delete 4 files'; stored d "$all"
        exits 0 kepler rm -r d --dry-run; said 'would delete d/c'; exits 3 kepler rm -n nothing; stored d "$all"
        cp -a d back; rm d/{a,b,c}; echo 1 > d/e
        asked 0 '' 'kepler sync -n d kepler:d --delete'; said 'deleted a'; if said ' 0 B'; then false; fi
        asked 1 n 'kepler sync d kepler:d --delete'; said 'delete 3 of 4 files'; stored d "$all"
        exits 1 kepler sync d kepler:d --delete --max-delete 2; said '3 deletions'; stored d "$all d/e"
        asked 0 y 'kepler sync d kepler:d --delete --max-delete 3'; stored d 'd/d d/e'
        asked 1 n 'kepler sync kepler:d back --delete'; [ -e back/a ]
        exits 1 kepler sync kepler:d back --delete --max-delete 0; [ -e back/a ]
        asked 0 '' 'kepler sync kepler:d back --delete --force'; diff -r d back
        kepler sync empty kepler:d --delete --force; exits 3 kepler stat d/e
        kepler sync d kepler:d; asked 0 '' 'kepler rm -r --force d'; exits 3 kepler ls d

        echo a > a.jpg; echo b > b.jpg
        asked 1 n 'kepler put *.jpg'; said 'b.jpg is a local file'; exits 3 kepler stat b.jpg
        asked 0 '' 'kepler put a.jpg a.jpg'; kepler put a.jpg b.jpg; stored '' 'a.jpg b.jpg'"#,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_is_refused_for_a_different_cluster_until_that_is_confirmed() -> Result<()> {
    let (desk, blank) = (Desk::of_operator().await?, Cluster::start(1).await?);
    desk.sh(&format!(
        r#"echo 1 | kepler put - p/precious; kepler sync kepler: backup
        export KEPLER_URL={}; echo 2 | kepler put - p/meanwhile
        exits 1 kepler sync kepler: backup --delete; said 'different cluster'; [ "$(ls backup/p)" = precious ]
        exits 0 kepler sync kepler: backup; said 'different cluster'
        exits 1 kepler sync kepler: ./backup/ --delete; exits 1 kepler sync backup kepler: --delete; [ -e backup/p/precious ]
        kepler sync kepler: backup --new-cluster --delete; [ ! -e backup/p/precious ]
        kepler sync kepler: backup --delete"#,
        blank.nodes[0].url()
    ))
}
