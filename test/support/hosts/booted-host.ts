/**
 * A test host that boots a minimal Debian under systemd-nspawn, with its own systemd, logind, sshd, ufw and firewalld.
 * Both firewalls are initially off. The host shares this machine's kernel, so it has no udev, and only the cgroup
 * controllers that this machine has on cgroup v2.
 */
import { existsSync, mkdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import type { ProgramResult } from '@flotilla/base/child-process';
import { until } from '@flotilla/base/test/support/until';
import { flotillaCommand } from '../cluster.ts';
import { programPath, toolSources } from '../programs.ts';
import { invalidWritesVariable } from '../runner/invalid-writes.ts';
import { inCgroups, makeCgroup, pidsIn } from './cgroups.ts';
import { type Commands, type Daemon, commandsIn, sourceFile } from './commands.ts';
import { containerdConfig } from './containers.ts';
import type { HostPlace } from './host.ts';
import { segments } from './network.ts';

export interface BootedHostOptions {
  /** Whether to run this machine's containerd binary as a systemd unit of the test host. Default: false. */
  readonly containerd?: boolean;
  /** Files and directories of this machine to bind-mount into the test host, read-only and at the same paths. */
  readonly shared?: readonly string[];
}

/** A running test host that has booted Debian. Commands on it run as root, outside any login session. */
export interface BootedHost extends Commands {
  readonly name: string;
  readonly address: string;
  flotilla(...args: readonly string[]): Promise<ProgramResult>;
  /** Logs in over SSH as `ann`, an ordinary user who may use sudo, and runs `script` with `sh -e`. */
  login(script: string): Promise<ProgramResult>;
  /** Converts a path on the running test host to a path that the test process can open. */
  path(pathOnHost: string): string;
  /** Runs `systemctl reboot`, and resolves when the host has booted again, in a new network namespace. */
  reboot(): Promise<void>;
}

const repository = resolve(toolSources, '../..');
const invalidWritesOnHost = '/run/invalid-writes';
const env = { PATH: '/usr/local/bin:/usr/sbin:/usr/bin', HOME: '/root', [invalidWritesVariable]: invalidWritesOnHost };
/**
 * The containerd config for booted hosts, with cgroups disabled. Such a host may lack cgroup controllers, and runc
 * refuses to start a container if a controller for its limits is missing.
 */
const containerdConfigWithoutLimits = containerdConfig.replace(/^ +sandbox_image/m, '  disable_cgroup = true\n$&');

export async function bootHost(place: HostPlace, options: BootedHostOptions): Promise<BootedHost> {
  const { name, number, directory, cgroups, outside } = place;
  const address = `${segments[0]}.${number}`;
  const mac = `02:00:00:00:00:${number.toString(16).padStart(2, '0')}`;
  for (const cgroup of cgroups) makeCgroup(cgroup);
  const unified = cgroups.find((cgroup) => existsSync(join(cgroup, 'cgroup.freeze'))) ?? '';
  const initScope = join(unified, 'payload/init.scope');
  const invalidWrites = process.env[invalidWritesVariable] ?? '/dev/null';
  const binds = [...(await prepareDisk(place, options)), `--bind=${invalidWrites}:${invalidWritesOnHost}`];
  let nspawn: Daemon;
  let init = 0;

  const scopes = cgroups.map((cgroup) => (cgroup === unified ? initScope : cgroup));
  const commands = commandsIn(
    () => [...inCgroups(scopes), 'nsenter', `--target=${init}`, '--all', '--root', '--wd'],
    env,
  );
  const boot = async (): Promise<void> => {
    const script = [sourceFile('nspawn.sh'), name, directory, programPath('debian-booted'), address, mac, ...binds];
    nspawn = commandsIn(() => [...inCgroups(cgroups), ...place.enterOutside], env).start([
      'unshare',
      '--mount',
      'sh',
      ...script,
    ]);
    await until(`systemd runs on ${name}`, () => {
      if (nspawn.hasExited()) throw new Error(`${name} did not boot: ${nspawn.output()}`);
      init = (existsSync(initScope) ? pidsIn(initScope).find(isInit) : undefined) ?? 0;
      return init !== 0 && existsSync(`/proc/${init}/root/run/systemd/private`);
    });
    // Mount extra copies of /proc and /sys without systemd-nspawn's masks. The kernel lets a user namespace mount these
    // file systems only if an unmasked copy is visible somewhere.
    await commands.sh(`mkdir -p -m 700 /run/unmasked; cd /run/unmasked; mkdir proc sys; mount -t proc proc proc; mount -t sysfs sysfs sys
      systemctl is-system-running --wait || { systemctl --failed; false; }`);
  };
  await boot();

  const sshOptions = ['BatchMode=yes', 'StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null', 'LogLevel=ERROR'];
  const ssh = ['ssh', '-F', 'none', '-i', join(directory, 'key'), ...sshOptions.map((option) => `-o${option}`)];
  return {
    ...commands,
    name,
    address,
    flotilla: (...args) => commands.run(['flotilla', ...args]),
    login: (script) => outside.run([...ssh, `ann@${address}`, 'sh -e'], { input: script }),
    path: (pathOnHost) => `/proc/${init}/root${pathOnHost}`,
    async reboot() {
      // Ignore the exit code, because the shutdown may kill `systemctl` itself.
      await commands.run(['systemctl', 'reboot']);
      await nspawn.exited;
      await outside.sh('find "$@" -mindepth 1 -depth -type d -delete', ...cgroups);
      await boot();
    },
  };
}

function isInit(pid: number): boolean {
  return existsSync(`/proc/${pid}`) && /^NSpid:.*\s1$/m.test(readFileSync(`/proc/${pid}/status`, 'latin1'));
}

/**
 * Creates a booted host's disk, and writes the files in which it differs from the shared Debian root.
 * @returns the systemd-nspawn options that bind-mount this machine's programs into the host
 */
async function prepareDisk(
  { name, directory, outside }: HostPlace,
  options: BootedHostOptions,
): Promise<readonly string[]> {
  const root = programPath('debian-booted');
  const changed = (path: string): string => {
    mkdirSync(dirname(join(directory, 'changes', path)), { recursive: true });
    return join(directory, 'changes', path);
  };
  const extended = (path: string, line: string): string => `${readFileSync(join(root, path), 'utf8')}${line}\n`;
  const files = {
    '/etc/hostname': `${name}\n`,
    '/etc/hosts': `127.0.0.1 localhost\n127.0.1.1 ${name}\n`,
    '/etc/resolv.conf': `nameserver ${segments[0]}.1\n`,
    '/etc/passwd': extended('/etc/passwd', 'ann:*:1000:1000::/home/ann:/bin/sh'),
    '/etc/group': extended('/etc/group', 'ann:x:1000:'),
    '/etc/environment': `${invalidWritesVariable}=${invalidWritesOnHost}\n`,
    '/etc/systemd/system.conf.d/test.conf': `[Manager]\nDefaultEnvironment=${invalidWritesVariable}=${invalidWritesOnHost}\n`,
    '/etc/sudoers.d/ann': 'ann ALL=(ALL) NOPASSWD: ALL\n',
    ...(options.containerd === true && { '/etc/containerd/config.toml': containerdConfigWithoutLimits }),
  };
  for (const [path, text] of Object.entries(files)) writeFileSync(changed(path), text);
  symlinkSync(flotillaCommand, changed('/usr/local/bin/flotilla'));
  // The console's getty may start after the boot is complete, and would then add a file to a host that is being tested.
  symlinkSync('/dev/null', changed('/etc/systemd/system/console-getty.service'));
  const wanted = '/etc/systemd/system/multi-user.target.wants';
  await outside.sh(
    `cd "$1"; mkdir -p root work lib home/ann/.ssh; mknod "$3" c 0 0
    mkfs.ext4 -q -m 0 -E lazy_journal_init=1,assume_storage_prezeroed=1 -d "$2/var/lib" disk.img 4G
    ssh-keygen -q -t ed25519 -N '' -f key; cp key.pub home/ann/.ssh/authorized_keys; chown -R 1000:1000 home/ann
    tr -d - </proc/sys/kernel/random/uuid >changes/etc/machine-id`,
    directory,
    root,
    // Disable firewalld by hiding its unit link. In overlayfs, a character device with the numbers 0 and 0 hides a file
    // of the lower layer.
    changed(`${wanted}/firewalld.service`),
  );
  const shared = [repository, ...(options.shared ?? [])];
  if (options.containerd === true) {
    const unit = '/usr/lib/systemd/system/containerd.service';
    const programs = await outside.sh(
      'for name in containerd containerd-shim-runc-v2 ctr runc; do command -v $name; done',
    );
    shared.push(unit, '/usr/lib/cni', ...programs.split('\n').map((path) => realpathSync(path)));
    symlinkSync(unit, changed(`${wanted}/containerd.service`));
  }
  // Share root's compiled code cache with the host, as all test hosts do. Without it, every Flotilla process starts
  // slowly.
  const codeCache = join(tmpdir(), 'flotilla-code-0');
  mkdirSync(codeCache, { recursive: true, mode: 0o700 });
  const readOnly = [`${process.execPath}:/usr/local/bin/node`, ...shared];
  return [`--bind=${codeCache}:/tmp/flotilla-code-0`, ...readOnly.map((path) => `--bind-ro=${path}`)];
}
