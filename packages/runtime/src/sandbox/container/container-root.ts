/**
 * The two root directories of a container. The outer root holds the host programs that set up the container and exec
 * into it. They are privileged, so the outer root is read-only and has no volumes. Its `/image` is the container's `/`.
 *
 * Without an image, `/image` is a writable directory with the host's programs mounted read-only. Its /etc has only the
 * public host files that programs need. Home directories, /var and the rest of the host are absent.
 */
import { formatResolverFile } from '@flotilla/base';
import {
  appendFileSync,
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readlinkSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, isAbsolute, join, normalize } from 'node:path';
import type { Mount } from '@flotilla/cri';
import { lockedOptions } from '@flotilla/linux';
import type { ContainerContext } from '../../process/isolation.ts';
import { sharedMemoryOf, sharedMemoryOptions, sharesIpc } from '../pod/pod-ipc.ts';

/** The directory in which containers find the running Node binary, unless it is on their PATH anyway. */
const nodeDirectory = '/node';
/** The PATH of containers that set none. */
export const defaultPath = `/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:${nodeDirectory}`;

const programDirectories = ['/usr', '/opt'];
/** Symlinks into /usr, or real directories on some systems. */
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
const devices = ['null', 'zero', 'full', 'random', 'urandom', 'tty'].map((name) => `/dev/${name}`);
/** The host files in the outer root. */
const toolFiles = ['/usr', '/etc/alternatives', '/etc/ld.so.cache'];
const outerDirectories = ['/dev/pts', '/dev/shm', '/etc', '/image', '/old', '/proc', '/run'];
const ownDirectories = ['/dev', '/etc', '/home', '/proc', '/run', '/var/lib', '/var/log'];
const sharedDirectories = ['/tmp', '/var/tmp'];
/** containerd's masked paths and read-only paths in /proc. */
const maskedProcPaths = ['kcore', 'keys', 'latency_stats', 'sched_debug', 'timer_list'].map((name) => `/proc/${name}`);
const readOnlyProcPaths = ['bus', 'fs', 'irq', 'sys', 'sysrq-trigger'].map((name) => `/proc/${name}`);

/** Containers see the host files below the program directories. */
export function isSeenByContainers(path: string): boolean {
  return [...programDirectories, ...programLinks].some((directory) => normalize(path).startsWith(`${directory}/`));
}

export interface RootContext extends ContainerContext {
  /** Paths below the host's program directories that are masked in the container (`machine-files.ts`). */
  readonly covered: readonly string[];
}

export interface ContainerRoot {
  readonly path: string;
  /** An fstab that completes the root, for `mount -a` in the parent directory of `path`. */
  readonly mountTable: string;
}

/** Creates the outer root of a new container, with an empty `/image`. */
export function prepareOuterRoot(context: RootContext): ContainerRoot {
  // Setuid programs that a container's root creates must be unreachable for host users.
  const directory = join(context.directory, 'sandbox');
  mkdirSync(directory, { mode: 0o700 });
  const path = join(directory, 'root');
  for (const name of outerDirectories) mkdirSync(join(path, name), { recursive: true });
  linkStandardStreams(path);
  writeSettings(path, context);
  const mountTable = join(directory, 'fstab');
  const tools = programMounts(toolFiles, { root: path, volumes: [], covered: context.covered });
  const mounts = [...tools, ...kernelMounts(path, context)];
  writeFileSync(mountTable, mounts.map(formatMount).join(''));
  return { path, mountTable };
}

/** Creates both roots of a container without an image. */
export function prepareMachineRoot(context: RootContext): ContainerRoot {
  const outer = prepareOuterRoot(context);
  const root = join(outer.path, 'image');
  for (const name of ownDirectories) mkdirSync(join(root, name), { recursive: true });
  for (const name of sharedDirectories) {
    mkdirSync(join(root, name), { recursive: true });
    chmodSync(join(root, name), 0o1777);
  }
  mkdirSync(join(root, '/root'), { mode: 0o700 });
  symlinkSync('../run', join(root, '/var/run'));
  writeSettings(root, context);
  const view = { root, volumes: context.config.mounts, covered: context.covered };
  const programs = programMounts([...programDirectories, ...publicSettings], view);
  appendFileSync(outer.mountTable, [...programs, ...runningNode(root)].map(formatMount).join(''));
  return outer;
}

interface TableMount {
  readonly source: string;
  readonly target: string;
  readonly type?: string;
  readonly options: string;
}

/** Returns the bind mounts of host files in mount order, and creates their mount points. */
function programMounts(files: readonly string[], view: MachineView): TableMount[] {
  const { root, covered } = view;
  const links = programLinks.filter((link) => existsSync(link));
  for (const link of links.filter(isLink)) symlinkSync(relativeLink(link), join(root, link));
  const readOnly = [...files, ...links.filter((link) => !isLink(link))]
    .filter((source) => existsSync(source))
    .flatMap((source) => [
      machineMount(source, view),
      ...covered.filter((path) => path.startsWith(`${source}/`) && existsSync(path)).map((path) => cover(path, root)),
    ]);
  return [{ source: root, target: root, options: 'bind,nodev' }, ...readOnly];
}

function cover(path: string, root: string): TableMount {
  const target = join(root, path);
  if (!statSync(path).isDirectory()) return { source: '/dev/null', target, options: 'bind' };
  return { source: 'empty', target, type: 'tmpfs', options: 'ro,mode=755' };
}

/** The same for /dev and /proc. */
function kernelMounts(root: string, { config: { linux }, pod }: ContainerContext): TableMount[] {
  const isWhole = linux?.security_context?.unmasked_proc === true;
  const proc = join(root, 'proc');
  return [
    ...devices.map((source) => ({ source, target: makeTarget(root, { source }), options: 'bind' })),
    {
      source: 'devpts',
      target: join(root, '/dev/pts'),
      type: 'devpts',
      options: 'newinstance,ptmxmode=0666,mode=0620,nosuid,noexec',
    },
    sharesIpc(pod.config)
      ? { source: sharedMemoryOf(pod.id), target: join(root, '/dev/shm'), options: 'bind' }
      : { source: 'shm', target: join(root, '/dev/shm'), type: 'tmpfs', options: sharedMemoryOptions },
    { source: 'proc', target: proc, type: 'proc', options: 'nosuid,nodev,noexec' },
    ...(isWhole ? [] : maskedProcPaths).filter(existsSync).map((name) => ({
      source: '/dev/null',
      target: join(root, name),
      options: 'bind',
    })),
    ...(isWhole ? [] : readOnlyProcPaths).filter(existsSync).map((name) => ({
      source: join(root, name),
      target: join(root, name),
      options: 'bind,ro,nosuid,nodev,noexec',
    })),
  ];
}

interface MachineView {
  readonly root: string;
  readonly volumes: readonly Mount[];
  readonly covered: readonly string[];
}

/**
 * Mounts a host directory read-only. If a volume below it needs a mount point that the host lacks, an overlay adds it.
 */
function machineMount(source: string, { root, volumes }: MachineView): TableMount {
  const target = makeTarget(root, { source });
  const missing = volumes
    .map((mount) => ({ source: mount.host_path, path: normalize(mount.container_path) }))
    .filter(({ path }) => path.startsWith(`${source}/`) && !existsSync(path));
  if (missing.length === 0) return { source, target, options: readOnlyBind(source) };
  for (const volume of missing) makeTarget(root, volume);
  // A relative path, because the kubelet's directory may contain a comma or a quote, which `mount` takes as syntax.
  const layers = `root/image${source}:${source}`;
  return { source: 'overlay', target, type: 'overlay', options: `ro,nosuid,nodev,lowerdir=${layers}` };
}

/** Mounts only the program file: its directory may be a user's home. */
function runningNode(root: string): TableMount[] {
  const source = process.execPath;
  if (defaultPath.split(':').some((directory) => source === join(directory, 'node'))) return [];
  const target = makeTarget(root, { source, path: join(nodeDirectory, 'node') });
  return [{ source, target, options: readOnlyBind(source) }];
}

export function readOnlyBind(source: string): string {
  return ['rbind', 'ro', 'nosuid', 'nodev', ...lockedOptions(source)].join(',');
}

function makeTarget(root: string, { source, path = source }: { readonly source: string; readonly path?: string }) {
  const target = join(root, path);
  mkdirSync(dirname(target), { recursive: true });
  if (statSync(source).isDirectory()) mkdirSync(target, { recursive: true });
  else writeFileSync(target, '');
  return target;
}

function isLink(path: string): boolean {
  return lstatSync(path).isSymbolicLink();
}

/** An absolute symlink would point outside the container's directory while that is being set up. */
function relativeLink(path: string): string {
  const target = readlinkSync(path);
  return isAbsolute(target) ? target.slice(1) : target;
}

function linkStandardStreams(root: string): void {
  const links = { ptmx: 'pts/ptmx', fd: '/proc/self/fd', stdin: 'fd/0', stdout: 'fd/1', stderr: 'fd/2' };
  for (const [name, target] of Object.entries(links)) symlinkSync(target, join(root, '/dev', name));
}

function writeSettings(root: string, { config, pod }: ContainerContext): void {
  const { run_as_user: user, run_as_group: group } = config.linux?.security_context ?? {};
  const [uid, gid] = [user?.value ?? 0, group?.value ?? 0];
  const { hostname } = pod.config;
  const users = ['root:x:0:0:root:/root:/bin/sh', 'nobody:x:65534:65534:nobody:/:/bin/sh'];
  const groups = ['root:x:0:', 'tty:x:5:', 'nogroup:x:65534:'];
  if (uid !== 0 && uid !== 65_534) users.push(`user:x:${uid}:${gid}::/:/bin/sh`);
  if (![0, 5, 65_534].includes(gid)) groups.push(`user:x:${gid}:`);
  const settings: Readonly<Record<string, readonly string[]>> = {
    passwd: users,
    group: groups,
    hostname: [hostname],
    'nsswitch.conf': ['passwd: files', 'group: files', 'hosts: files dns'],
  };
  const { dns_config: dns } = pod.config;
  if (dns) writeFileSync(join(root, '/etc/resolv.conf'), formatResolverFile(dns), { mode: 0o644 });
  for (const [name, lines] of Object.entries(settings)) {
    writeFileSync(join(root, '/etc', name), `${lines.join('\n')}\n`, { mode: 0o644 });
  }
}

export function formatMount({ source, target, type = 'none', options }: TableMount): string {
  return `${escapeField(source)} ${escapeField(target)} ${type} ${escapeField(options)} 0 0\n`;
}

/** fstab fields are separated by whitespace. */
function escapeField(path: string): string {
  return path.replace(/[\s\\#]/g, (character) => `\\${character.charCodeAt(0).toString(8).padStart(3, '0')}`);
}
