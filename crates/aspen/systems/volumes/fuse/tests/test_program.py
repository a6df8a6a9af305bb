"""Mounting and unmounting, /etc/fstab, other users, and credentials."""

import json
import os
import shutil
import signal
import stat
from pathlib import Path

from mounts import Case, attempt, options_at
from nodes import PROGRAMS, eventually


class Program(Case):
    def setUp(self):
        super().setUp()
        self.cli("kv", "set", f"{self.name}/a", "1")

    def fuse(self, folder, *flags, **options):
        return self.cluster.run("aspen", "mount", self.source(), folder, *flags, **options)

    def cover(self, path, *flags):
        self.cluster.run("mount", *flags, path)
        self.addCleanup(self.cluster.run, "umount", "-l", path)

    def fstab(self, source, options):
        """Installs the helper and one line, and returns the mount point."""
        folder, files = self.cluster.folder(), self.cluster.folder()
        (files / "mount.fuse.aspen").symlink_to(PROGRAMS / "aspen")
        (files / "fstab").write_text(f"{source} {folder} fuse.aspen {options} 0 0\n")
        self.cover("/sbin", "-t", "overlay", "-o", f"lowerdir={files}:/sbin", "overlay")
        self.cover("/etc", "-t", "overlay", "-o", f"lowerdir={files}:/etc", "overlay")
        self.addCleanup(self.cluster.run, "umount", "-cl", folder, code=None)
        return folder

    def test_umount_ends_the_process(self):
        mount = self.mount()
        self.assertLessEqual({"rw", "nosuid", "nodev", "default_permissions"}, options_at(mount)[0])
        self.assertIn("is mounted", self.fuse(mount, code=4))
        (mount / "empty").write_text("")
        self.cluster.run("umount", mount)
        mount.wait()
        self.assertIn("unmounted", mount.log.read_text())
        self.cli("kv", "get", f"{self.name}/empty")

    def test_errors_reach_the_caller(self):
        folder, login = self.cluster.folder(), self.cluster.login("read:other/")
        self.assertIn("absent", self.fuse(folder / "absent", code=2))
        self.assertEqual(json.loads(self.fuse(folder, "--json", "--ticket", login, code=5))["code"], "FORBIDDEN")
        self.assertNotIn("aspen-login", self.fuse(folder, "--ticket", login.read_text(), code=2))
        self.assertIn("would hide", self.fuse(folder, "--ticket", shutil.copy(login, folder), code=2))
        self.assertIn("no cluster", self.fuse(folder, code=6, HOME=str(folder)))
        self.assertEqual(options_at(folder), [])

    def test_signals_unmount_a_busy_folder_and_save_no_half_file(self):
        for number in signal.SIGINT, signal.SIGTERM:
            folder = self.cluster.folder()
            process = self.spawn("env", "--default-signal=INT", "aspen", "mount", "-f", "--json", self.source(), folder)
            process.stdout.readline()
            file = os.open(folder / "a", os.O_WRONLY | os.O_TRUNC)
            os.write(file, b"half")
            process.send_signal(number)
            self.assertEqual((process.wait(), options_at(folder)), (0, []))
            self.fails("ENOTCONN", os.close, file)
            self.assertEqual(self.cli("kv", "get", f"{self.name}/a"), "1")

    def test_a_dead_mount_is_replaced(self):
        mount = self.mount()
        mount.kill()
        self.fails("ENOTCONN", os.listdir, mount)
        mount.start()
        self.assertEqual((os.listdir(mount), len(options_at(mount))), (["a"], 1))

    def test_fstab_with_keys(self):
        login = self.cluster.login(f"read:{self.name}/")
        folder = self.fstab(f"keys:{self.name}/", f"defaults,_netdev,nofail,ro,noexec,x-systemd.automount,ticket={login}")
        self.assertIn('"colour"', self.cluster.run("mount", "-o", "colour=red", folder, code=2))
        self.cluster.run("mount", "--fake", folder)
        self.assertEqual(options_at(folder), [])
        for _ in range(2):
            # systemd gives mount no home.
            self.cluster.run("env", "-i", f"XDG_STATE_HOME={self.cluster.home}", "mount", "-a")
        [options] = options_at(folder)
        self.assertLessEqual({"ro", "noexec", "nosuid", "nodev"}, options)
        self.assertEqual((folder / "a").read_text(), "1")
        self.fails("EROFS", (folder / "a").write_text, "2")
        self.cluster.run("umount", folder)
        self.cluster.run("mount", "-o", "allow_suid,allow_dev", folder)
        self.assertFalse({"nosuid", "nodev"} & options_at(folder)[0])

    def test_fstab_with_a_volume(self):
        login = self.cluster.login(f"volume-write:{self.name}")
        folder = self.fstab(f"volume:{self.name}", f"_netdev,allow_other,ticket={login}")
        self.assertIn(self.name, self.cluster.run("mount", folder, code=3))
        self.cli("volume", "create", self.name)
        self.sh("/", f"mount {folder}; echo kept > {folder}/a; umount {folder}; ! test -e {folder}/a || exit 1; mount -a")
        self.assertEqual((folder / "a").read_text(), "kept\n")

    def test_a_user_mounts_through_fusermount(self):
        home = self.cluster.folder()
        # Distributions open the device to all users, and containers do not.
        os.mknod("/run/fuse", stat.S_IFCHR, os.stat("/dev/fuse").st_rdev)
        os.chmod("/run/fuse", 0o666)
        self.cover("/dev/fuse", "--bind", "/run/fuse")
        self.sh(home, f"mkdir m; cp {PROGRAMS}/aspen .; cp {self.cluster.login('full:')} login; chown -R daemon .")
        user = f"setpriv --reuid daemon --regid daemon --clear-groups env -i HOME={home} PATH=/usr/bin"
        for number in signal.SIGKILL, signal.SIGTERM:
            told = json.loads(self.sh(home, f"{user} ./aspen mount --json keys:{self.name}/ m/ --ticket login"))
            self.sh(home, f"{user} sh -c 'echo >> m/a'")
            self.fails("EACCES", os.listdir, home / "m")
            os.kill(told["pid"], number)
            eventually(lambda: not Path(f"/proc/{told['pid']}").exists())
        self.assertEqual((options_at(home / "m"), self.cli("kv", "get", f"{self.name}/a")), ([], "1\n\n"))

    def test_other_users_need_allow_other_and_permissions(self):
        closed, shared = self.mount(), self.mount("--allow-other")
        user = "setpriv --reuid daemon --regid daemon --clear-groups"
        self.assertIn("denied", self.sh("/", f"{user} cat {closed}/a", code=1))
        self.assertEqual(self.sh("/", f"{user} cat {shared}/a"), "1")
        self.assertIn("denied", self.sh("/", f"{user} rm -f {shared}/a", code=1))

    def test_a_revoked_token_ends_reads_and_a_new_token_is_used(self):
        login = self.cluster.login("full:")
        file = self.mount("--ticket", login.name) / "a"
        self.assertEqual(file.read_text(), "1")
        self.cli("token", "revoke", login.name, "--yes")
        eventually(lambda: attempt(file.read_text) is None)
        self.fails("EACCES", file.read_text)
        self.cli("kv", "set", f"{self.name}/a", "2")
        self.cluster.login("full:").rename(login)
        self.assertEqual(eventually(lambda: attempt(file.read_text)), "2")
