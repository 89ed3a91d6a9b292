"""A secured cluster of one machine, in namespaces of its own, and the CPU time of its processes."""

import collections
import hashlib
import io
import json
import os
import resource
import secrets
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

HOST, ACCOUNT, IMAGE = "h1", "bench", "upload://box"
AUTHORITY = "/var/lib/mezzo/master/identity/authority.crt"

# The cluster's files lie in the working directory. Its changes to /etc and /var/lib go to an overlay, and its network has no way out.
PREPARE = f"""
mount -t tmpfs -o mode=755 run /run
umount /sys/fs/cgroup/unified 2>/dev/null || true
for d in /etc /var/lib; do
    mkdir -p /run/o$d/upper /run/o$d/work
    mount -t overlay overlay -o lowerdir=$d,upperdir=/run/o$d/upper,workdir=/run/o$d/work $d
done
mkdir -p home etc lib /etc/mezzo /var/lib/mezzo
mount --bind etc /etc/mezzo
mount --bind lib /var/lib/mezzo
rm -f /etc/hosts /etc/resolv.conf
printf '127.0.0.1 localhost\\n10.77.0.1 {HOST}\\n' >/etc/hosts
echo nameserver 127.0.0.1 >/etc/resolv.conf
tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
hostname {HOST}
ip link set lo up
ip link add eth0 up type veth peer name peer0
ip link set peer0 up
ip addr add 10.77.0.1/24 dev eth0
ip route add default via 10.77.0.254
mezzo init --no-start --set=master.network_encryption=off --set=agent.isolation=none --set=agent.containerd=private \\
    '--set=agent.resources=cpus:16;mem:16384' --set=agent.max_log_size=600MB
"""


def enter(binary: str) -> None:
    """Runs this program again in new namespaces, and returns only there. All processes end with it."""
    if os.getpid() == 1:
        return
    with tempfile.TemporaryDirectory(prefix="bench", dir="/var/tmp") as work:
        Path(work).chmod(0o755)
        Path(work, "bin").mkdir()
        Path(work, "bin/mezzo").symlink_to(Path(binary).resolve())
        package = Path(__file__).resolve().parents[3] / "client/python/src"
        env = {"PATH": f"{work}/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": f"{work}/home", "PYTHONPATH": str(package),
               "PYTHONPYCACHEPREFIX": f"{work}/pyc"}
        unshare = ["unshare", "--net", "--mount", "--pid", "--uts", "--fork", "--kill-child", "--mount-proc"]
        sys.exit(subprocess.call([*unshare, sys.executable, "-u", os.path.abspath(sys.argv[0]), *sys.argv[1:]], cwd=work, env=env))


def sh(script: str) -> str:
    """Runs a script, and returns its output. It raises RuntimeError if any command fails."""
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        raise RuntimeError(f"`{script}` exits with {done.returncode}: {done.stderr[-1000:]}")
    return done.stdout.strip()


def until(script: str) -> None:
    """Repeats a script until it succeeds."""
    sh(f"for i in $(seq 600); do if ({script}) >/dev/null 2>&1; then exit; fi; sleep 0.2; done; {script}")


def write_image(path: str, data: bytes = b"") -> None:
    """Writes a Docker archive with a static busybox and one file of data."""
    def pack(entries: dict[str, bytes | str | None]) -> bytes:  # the content of a file, the target of a symlink, or a directory
        out = io.BytesIO()
        with tarfile.open(fileobj=out, mode="w") as archive:
            for name, content in entries.items():
                info = tarfile.TarInfo(name)
                info.mode = 0o755
                if isinstance(content, bytes):
                    info.size = len(content)
                    archive.addfile(info, io.BytesIO(content))
                else:
                    info.type, info.linkname = tarfile.SYMTYPE if content else tarfile.DIRTYPE, content or ""
                    archive.addfile(info)
        return out.getvalue()

    files: dict[str, bytes | str | None] = dict.fromkeys(["bin", "dev", "etc", "proc", "sys", "tmp"])
    files |= {"payload": data, "bin/busybox": Path(shutil.which("busybox") or "busybox").read_bytes()}
    layer = pack(files | {f"bin/{name}": "busybox" for name in "cat cp echo head httpd rm sh sleep true yes".split()})
    config = {"os": "linux", "architecture": sh("dpkg --print-architecture"), "config": {"Env": ["PATH=/bin"]},
              "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer).hexdigest()]}}
    manifest = b'[{"Config":"config.json","Layers":["layer.tar"]}]'
    Path(path).write_bytes(pack({"layer.tar": layer, "config.json": json.dumps(config).encode(), "manifest.json": manifest}))


class Cluster:
    """A master, an agent, an account that is logged in, and IMAGE."""

    def __init__(self) -> None:
        sh(PREPARE)
        self.daemons: dict[int, str] = {}
        for name in "master", "agent":
            with open(f"{name}.log", "w") as log:
                self.daemons[subprocess.Popen(["mezzo", name, f"--config=/etc/mezzo/{name}.conf"], stdout=log, stderr=log).pid] = name
        until("mezzo agents | grep ACTIVE")
        self.secret = secrets.token_hex(16)
        Path("secret").write_text(self.secret + "\n")
        sh(f"mezzo user add {ACCOUNT} --access admin --team default --secret-stdin <secret")
        sh(f"mezzo login --master={HOST}:5050 --ca-cert={AUTHORITY} {ACCOUNT} <secret")
        write_image("box.tar")
        sh(f"mezzo image push box.tar box; mezzo run -q {IMAGE} true")

    def cpu(self) -> collections.Counter[str]:
        """Returns the CPU seconds of the processes and of their ended children. Orphans stay in /proc, because nothing reaps them."""
        used: collections.Counter[str] = collections.Counter()
        for pid in (int(name) for name in os.listdir("/proc") if name.isdigit() and name != "1"):
            try:
                fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
                own = time.clock_gettime(~pid << 3 | 2)  # see clock_getcpuclockid(3)
            except OSError:  # it has ended, and counts for its parent
                continue
            used[self.daemons.get(pid, "containers")] += own + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
        return used

    def measure(self, work: Callable[[], object]) -> collections.Counter[str]:
        """Returns the CPU seconds that work costs. Those of this process and of its commands count as "client"."""
        def own() -> float:
            return sum(sum(resource.getrusage(who)[:2]) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))

        before, began = self.cpu(), own()
        work()
        client = own() - began
        return self.cpu() - before + collections.Counter(client=client)
