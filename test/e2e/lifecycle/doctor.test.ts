/** Tests `flotilla doctor` as an ordinary user, on this machine and on simulations of other machines. */
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import t from 'tap';
import { hostsMissing } from '../../support/hosts/hosts.ts';
import { flotillaCommand, runCommand } from '../../support/cluster.ts';
import { unprivilegedUser } from '../../support/unprivileged.ts';

const user = unprivilegedUser(flotillaCommand);
const env = { PATH: process.env['PATH'] };
const doctor = [flotillaCommand, 'doctor'];

t.test(
  "flotilla doctor checks the sandbox and the HTTPS proxy, and does not print the proxy's password",
  whereAllowed,
  async (t) => {
    const { code, stdout } = await runCommand(process.execPath, doctor, {
      ...user,
      env: { ...env, HTTPS_PROXY: 'http://ann:sesame@127.0.0.1:1' },
    });
    t.equal(code, 0);
    t.match(
      stdout,
      /^ok +user namespaces[^]*! +proxy: .*127\.0\.0\.1:1\n +Images can't be pulled[^]*Images run on this machine/,
    );
    t.notMatch(stdout, 'sesame');
  },
);

t.test(
  'flotilla doctor on stock Ubuntu lists all the required setup steps in one run',
  { skip: hostsMissing() },
  async (t) => {
    const ubuntu = `
    boot=$(cat /proc/sys/kernel/random/boot_id)
    mount -t tmpfs none /proc/sys/kernel && cd /proc/sys/kernel && mkdir random
    echo $boot >random/boot_id; echo 32768 | tee pid_max >threads-max
    echo 1 >apparmor_restrict_unprivileged_userns
    mount --bind /bin/false /usr/bin/unshare
    for tool in $(which newuidmap slirp4netns); do mount --bind /dev/null $tool; done
    exec setpriv --reuid 4321 --regid 4321 --clear-groups "$@"`;
    const { code, stdout, stderr } = await runCommand(
      'unshare',
      ['--mount', 'sh', '-ec', ubuntu, 'sh', process.execPath, ...doctor],
      { env },
    );
    t.match({ code, stderr }, { code: 1, stderr: 'images will not run' });
    t.notMatch(stdout, 'prlimit', 'prlimit, which started, is not blamed');
    t.match(stdout, 'the program "unshare" failed without a message');
    t.match(
      stdout,
      /sysctl -w kernel\.apparmor_restrict_unprivileged_userns=0[^]*install uidmap\n.*usermod[^]*install slirp4netns/,
    );
  },
);

t.test(
  "flotilla doctor finds that BusyBox's tar unpacks no layer, and maps ids with an old unshare",
  { skip: hostsMissing() },
  async (t) => {
    const oldMachine = `
    mount -t tmpfs -o mode=755 none /usr/local/sbin && cd /usr/local/sbin
    echo nobody:800000:65536 >ranges; mount --bind ranges /etc/subuid; mount --bind ranges /etc/subgid
    printf '#!/bin/sh\\ncase "$*" in *--map-auto*) exit 1;; esac; exec /usr/bin/unshare "$@"' >unshare; chmod 755 unshare
    ln -s "$(command -v busybox)" tar
    exec setpriv --reuid 65534 --regid 65534 --clear-groups "$@"`;
    const args = ['--mount', 'sh', '-ec', oldMachine, 'sh', process.execPath, ...doctor];
    t.match(await runCommand('unshare', args, { env }), { code: 1, stdout: /^! +tar: [^]*^ok +subordinate ids/m });
  },
);

t.test('flotilla doctor reports that the kernel refuses user namespaces, and exits with 1', whereAllowed, async (t) => {
  // This limit applies only inside the new user namespace, so the host is not affected.
  const refusing = 'echo 0 >/proc/sys/user/max_user_namespaces; exec setpriv --inh-caps=-all --ambient-caps=-all "$@"';
  const args = ['--map-current-user', '--keep-caps', 'sh', '-ec', refusing, 'sh', process.execPath, ...doctor];
  t.match(await runCommand('unshare', args, { ...user, env }), { code: 1, stdout: /^! +user namespaces/m });
});

t.test('flotilla doctor on macOS explains how to install a Linux VM', async (t) => {
  const asMac = '--import=data:text/javascript,Object.defineProperty(process,"platform",{value:"darwin"})';
  t.match(await runCommand(process.execPath, [asMac, ...doctor], { ...user, env }), {
    code: 1,
    stdout: /Images do not run.*\n +brew install lima/,
  });
});
