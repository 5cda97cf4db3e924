/**
 * Builds the root file system of a container without an image: a writable directory into which the host's programs are
 * mounted read-only. Its /etc contains only the public host files that programs need. Home directories, /var and the
 * rest of the host are not visible.
 */
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readlinkSync,
  realpathSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, normalize } from 'node:path';
import { findNodeProgram } from '@flotilla/base/child-process';
import type { ContainerConfig, Mount } from '@flotilla/cri';
import { containerUserOf } from '../../process/container-user.ts';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Step } from '../init/init.ts';
import { maskPathStep } from './kernel-mounts.ts';

/**
 * The directory at which the kubelet's Node.js binary is mounted in a container, unless the binary is already on the
 * container's PATH.
 */
const nodeDirectory = '/node';
/** The PATH for a container whose image does not set one. */
export const standardPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** The default PATH of a container without an image. */
export const defaultPath = `${standardPath}:${nodeDirectory}`;

const programDirectories = ['/usr', '/opt'];
/**
 * Top-level directories for programs and libraries. They are symlinks into /usr on most systems, and real directories
 * on some.
 */
const programLinks = ['/bin', '/sbin', '/lib', '/lib32', '/lib64'];
const publicSettings = [
  'alternatives',
  'fonts',
  'ld.so.cache',
  'localtime',
  'mime.types',
  'perl',
  'protocols',
  'services',
  'ssl/certs',
  'ssl/openssl.cnf',
].map((name) => `/etc/${name}`);
const ownDirectories = ['/etc', '/home', '/run', '/var/lib', '/var/log'];
const sharedDirectories = ['/tmp', '/var/tmp'];
const readOnly = 'ro,nosuid,nodev';

/**
 * Returns true if a host path is visible to containers without an image, which is the case below program directories
 * such as /usr and /opt.
 */
export function isSeenByContainers(path: string): boolean {
  return [...programDirectories, ...programLinks].some((directory) => normalize(path).startsWith(`${directory}/`));
}

export interface RootContext extends ContainerContext {
  /** Paths below the host's program directories that are masked in the container (`machine-files.ts`). */
  readonly covered: readonly string[];
  /** Host directories that are masked in any volume that contains them. Default: none. */
  readonly statePaths?: readonly string[];
  /**
   * True if the node is the whole machine, so that hostPath volumes show the machine's /run and /proc. Default: false.
   */
  readonly isMachine?: boolean;
}

/**
 * Fills the empty `root` subdirectory of `directory` with a minimal file system, and returns the steps that mount it
 * together with the host's programs.
 */
export function mountMachineRoot(directory: string, { config, covered }: RootContext): Step[] {
  const root = join(directory, 'root');
  for (const name of ownDirectories) mkdirSync(join(root, name), { recursive: true });
  for (const name of sharedDirectories) {
    mkdirSync(join(root, name), { recursive: true });
    chmodSync(join(root, name), 0o1777);
  }
  mkdirSync(join(root, '/root'), { mode: 0o700 });
  symlinkSync('../run', join(root, '/var/run'));
  writeAccounts(root, config);
  const links = programLinks.filter((link) => existsSync(link));
  for (const link of links.filter(isLink)) symlinkSync(readlinkSync(link), join(root, link));
  const shown = [...programDirectories, ...publicSettings, ...links.filter((link) => !isLink(link))];
  return [
    ['mount_root', directory, ''],
    ...shown.filter((path) => existsSync(path)).map((path) => mountHostPath(path, root, config.mounts)),
    ...covered.filter((path) => existsSync(path)).map(maskPathStep),
    ...mountRunningNode(),
  ];
}

/**
 * Returns the step that mounts a host path read-only in the container. If a volume below that path needs a mount point
 * that the host lacks, an overlay is used to add the mount point.
 */
function mountHostPath(path: string, root: string, volumes: readonly Mount[]): Step {
  const missing = volumes
    .map((mount) => ({ source: mount.host_path, target: normalize(mount.container_path) }))
    .filter(({ target }) => target.startsWith(`${path}/`) && !existsSync(target));
  if (missing.length === 0) return ['mount_bind', realpathSync(path), path, readOnly];
  for (const { source, target } of missing) {
    mkdirSync(dirname(join(root, target)), { recursive: true });
    if (statSync(source).isDirectory()) mkdirSync(join(root, target), { recursive: true });
    else writeFileSync(join(root, target), '');
  }
  // `lowerdir` uses a relative path, because the kubelet's directory may contain a comma, which separates mount
  // options.
  return ['mount_new', 'overlay', path, 'overlay', `${readOnly},lowerdir=root${path}:${path}`];
}

/**
 * Returns the step that mounts the kubelet's Node.js binary in the container, unless it is already on the default PATH.
 * Only the binary is mounted, because its directory may be a user's home.
 */
function mountRunningNode(): Step[] {
  const source = findNodeProgram();
  if (defaultPath.split(':').some((directory) => source === join(directory, 'node'))) return [];
  return [['mount_bind', realpathSync(source), join(nodeDirectory, 'node'), readOnly]];
}

function isLink(path: string): boolean {
  return lstatSync(path).isSymbolicLink();
}

function writeAccounts(root: string, config: ContainerConfig): void {
  const { uid, gid } = containerUserOf(config);
  const users = ['root:x:0:0:root:/root:/bin/sh', 'nobody:x:65534:65534:nobody:/:/bin/sh'];
  const groups = ['root:x:0:', 'tty:x:5:', 'nogroup:x:65534:'];
  if (uid !== 0 && uid !== 65_534) users.push(`user:x:${uid}:${gid}::/:/bin/sh`);
  if (![0, 5, 65_534].includes(gid)) groups.push(`user:x:${gid}:`);
  const settings = {
    passwd: users,
    group: groups,
    'nsswitch.conf': ['passwd: files', 'group: files', 'hosts: files dns'],
  };
  for (const [name, lines] of Object.entries(settings)) {
    writeFileSync(join(root, '/etc', name), `${lines.join('\n')}\n`, { mode: 0o644 });
  }
}
