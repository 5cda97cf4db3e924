/**
 * Runs a machine profile as a runc container. The container sees this machine's programs read-only, and the clone
 * through an overlay, so it changes neither. Its network is only a loopback interface. It ends with this process.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  chownSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  realpathSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { removeTree } from '@flotilla/linux';
import { type Commands, commandsIn } from '../../support/hosts/commands.ts';
import { root } from '../../support/readme.ts';
import { runDirectory } from '../../support/runner/run-directory.ts';
import { missingTools } from '../../support/tools.ts';
import type { Profile } from './profiles.ts';

export interface Container extends Commands {
  /** The argv prefix that runs a command in the clone, as the profile's user. */
  readonly enter: readonly string[];
  /** Makes the whole clone writable for the profile's user, which a build needs. It takes several seconds. */
  ownClone(): Promise<void>;
  close(): Promise<void>;
}

export const profilesMissing =
  needs('other users', 'the right to mount').skip || missingTools('runc', 'busybox', 'make', 'ip');

const home = '/home/you';
const dockerCapabilities =
  'CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP NET_BIND_SERVICE SYS_CHROOT KILL AUDIT_WRITE'
    .split(' ')
    .map((name) => `CAP_${name}`);
const [newUserNamespaceFlag, notImplemented] = [0x10_00_00_00, 38];
const deny = (names: string, more: object = {}) => ({ names: names.split(' '), action: 'SCMP_ACT_ERRNO', ...more });
const confinement = {
  maskedPaths: ['/proc/kcore', '/proc/keys', '/sys/firmware'],
  readonlyPaths: ['/proc/sys', '/proc/sysrq-trigger'],
  seccomp: {
    defaultAction: 'SCMP_ACT_ALLOW',
    syscalls: [
      deny(
        'unshare setns mount umount2 pivot_root open_tree move_mount fsopen mount_setattr bpf keyctl io_uring_setup',
      ),
      deny('clone3', { errnoRet: notImplemented }),
      deny('clone', {
        args: [{ index: 0, value: newUserNamespaceFlag, valueTwo: newUserNamespaceFlag, op: 'SCMP_CMP_MASKED_EQ' }],
      }),
    ],
  },
};

const locate = (program: string): string => realpathSync(execFileSync('which', [program], { encoding: 'utf8' }).trim());

export async function openContainer(profile: Profile): Promise<Container> {
  const bundle = mkdtempSync(join(tmpdir(), 'flotilla-profile-'));
  const [id, state, files] = [basename(bundle), `--root=${bundle}/state`, join(bundle, 'rootfs')];
  for (const name of ['upper', 'work']) mkdirSync(join(bundle, name));
  createRootFiles(files, profile);
  writeFileSync(join(bundle, 'config.json'), JSON.stringify(buildSpec(bundle, profile)));

  const runc = spawn('runc', [state, 'run', `--bundle=${bundle}`, id], { stdio: ['pipe', 'pipe', 'inherit'] });
  const exited = once(runc, 'exit');
  const close = async (): Promise<void> => {
    runc.stdin.end();
    await exited;
    await removeTree(bundle);
  };
  const exec = (...flags: readonly string[]) => ['runc', state, 'exec', ...flags, id];
  const rights = ['CHOWN', 'DAC_OVERRIDE', 'NET_ADMIN'].map((name) => `--cap=CAP_${name}`);
  const asRoot = commandsIn(() => exec('--user=0:0', ...rights), process.env);
  const owner = `${profile.uid}:${profile.uid}`;
  try {
    await Promise.race([once(runc.stdout, 'data'), exited]);
    await asRoot.sh(
      `rm -rf .flotilla; mkdir -p .tap/fixtures; chown ${owner} . .tap .tap/fixtures ${home}\n${profile.setUp ?? ''}`,
    );
  } catch (error) {
    await close();
    throw error;
  }
  return {
    // `commandsIn` signals the first child of its prefix. With this shell that is runc, which forwards the signal.
    ...commandsIn(() => ['sh', '-c', '"$@"; exit', 'sh', ...exec()], process.env),
    enter: exec(),
    async ownClone() {
      await asRoot.sh(
        `find . -path './node_modules/[!.]*' -prune -o -name .git -prune -o -exec chown -h ${owner} {} +`,
      );
    },
    close,
  };
}

function createRootFiles(files: string, { isMinimal }: Profile): void {
  for (const path of ['etc', 'opt/bin', 'run', 'tmp', 'usr/bin', 'usr/share', 'var/lib', 'var/log', 'var/tmp', home])
    mkdirSync(join(files, path), { recursive: true });
  for (const path of ['tmp', 'var/tmp']) chmodSync(join(files, path), 0o1777);
  for (const name of ['bin', 'sbin', 'lib', 'lib64']) symlinkSync(`usr/${name}`, join(files, name));
  for (const name of ['npm', 'npx']) symlinkSync(`../npm/bin/${name}-cli.js`, join(files, 'opt/bin', name));
  writeFileSync(join(files, 'etc/passwd'), `root:x:0:0::${home}:/bin/sh\nyou:x:1000:1000::${home}:/bin/sh\n`);
  writeFileSync(join(files, 'etc/group'), 'root:x:0:\nyou:x:1000:\n');
  writeFileSync(join(files, 'etc/hosts'), '127.0.0.1 localhost laptop\n');
  writeFileSync(join(files, 'etc/resolv.conf'), 'nameserver 127.0.0.1\n');
  if (!isMinimal) return;
  for (const program of ['busybox', 'make']) copyFileSync(locate(program), join(files, 'usr/bin', program));
  for (const applet of execFileSync('busybox', ['--list'], { encoding: 'utf8' }).trim().split('\n'))
    if (applet !== 'busybox') symlinkSync('busybox', join(files, 'usr/bin', applet));
}

/** Returns the cache of compiled code that this process's containers share for one user. The first finds it empty. */
function createCodeCache(uid: number): string {
  const directory = join(runDirectory(), `code-${uid}`);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  chownSync(directory, uid, uid);
  return directory;
}

function listMounts(bundle: string, { isMinimal, uid }: Profile): readonly object[] {
  const mount = (type: string, destination: string, ...options: readonly string[]) => ({
    type,
    source: type,
    destination,
    options,
  });
  const bind = (source: string, destination = source) => ({ ...mount('bind', destination, 'rbind', 'ro'), source });
  const system = isMinimal ? ['/usr/lib', '/usr/lib64'] : ['/usr', '/etc/alternatives', '/etc/protocols'];
  return [
    mount('proc', '/proc'),
    mount('tmpfs', '/dev', 'mode=755'),
    mount('devpts', '/dev/pts', 'newinstance', 'ptmxmode=0666'),
    mount('tmpfs', '/dev/shm', 'mode=1777', 'size=64m'),
    mount('sysfs', '/sys', 'ro'),
    mount('cgroup', '/sys/fs/cgroup', 'ro'),
    ...system.filter(existsSync).map((path) => bind(path)),
    { ...mount('bind', `/tmp/flotilla-code-${uid}`, 'rbind'), source: createCodeCache(uid) },
    bind(process.execPath, '/opt/bin/node'),
    bind(join(locate('npm'), '../..'), '/opt/npm'),
    mount(
      'overlay',
      root,
      `lowerdir=${root}`,
      `upperdir=${bundle}/upper`,
      `workdir=${bundle}/work`,
      'metacopy=on',
      'volatile',
    ),
  ];
}

/** Returns the container's OCI runtime spec. Its first process reads standard input, and exits at its end. */
function buildSpec(bundle: string, profile: Profile): object {
  const { uid, isDocker, allowsNamespaces } = profile;
  const { FLOTILLA_OPTIMIZE_LATE = '' } = process.env;
  const env = { PATH: '/opt/bin:/usr/sbin:/usr/bin', HOME: home, FLOTILLA_OPTIMIZE_LATE, ...profile.env };
  const held = uid === 0 ? dockerCapabilities : [];
  return {
    ociVersion: '1.0.2',
    root: { path: 'rootfs' },
    hostname: 'laptop',
    mounts: listMounts(bundle, profile),
    process: {
      args: ['sh', '-c', isDocker ? 'echo; exec cat' : 'echo; cat; exit'],
      cwd: root,
      env: Object.entries(env).map((variable) => variable.join('=')),
      user: { uid, gid: uid },
      capabilities: { bounding: dockerCapabilities, effective: held, permitted: held },
    },
    linux: {
      // By default a cgroup weighs as much as one process outside it, which starves a cluster on a busy machine.
      resources: { cpu: { shares: 4096 } },
      namespaces: ['pid', 'network', 'ipc', 'uts', 'mount'].map((type) => ({ type })),
      ...(isDocker && {
        sysctl: { 'net.ipv6.conf.all.disable_ipv6': '1', 'net.ipv4.ip_unprivileged_port_start': '0' },
      }),
      ...(!allowsNamespaces && confinement),
    },
  };
}
