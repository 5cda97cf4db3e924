/** Builds the commands that start a container's init process in new namespaces, and that exec into the container. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import type { Mount } from '@flotilla/cri';
import { readJson, toolEnvironment } from '@flotilla/linux';
import { markerVariable } from '../../process/environment.ts';
import type { Command, ContainerContext, Program } from '../../process/isolation.ts';
import { onTerminal, terminalType } from '../../process/terminal.ts';
import { defaultPath, prepareMachineRoot, readOnlyBind, type RootContext } from './container-root.ts';
import { imageOf, mountImage, prepareImageRoot, type KeptImage } from './image-root.ts';
import { mountImageVolumes } from './image-volumes.ts';
import { sharesIpc } from '../pod/pod-ipc.ts';
import { capabilityArgsOf } from './capabilities.ts';
import { starterCommand } from './starter.ts';
import { prepareSubPathPins } from './sub-path-pins.ts';

const findProgram = readScript(new URL('./find-program.sh', import.meta.url));
const mountVolumes = readScript(new URL('./mount-volumes.sh', import.meta.url));

/**
 * The first child is init of the new PID namespace. `unshare --fork` would wait for it too, but loses the exit code of
 * a killed child. The shell's own "Killed" message is discarded. The first argument is a file for the exit code, where
 * a restarted kubelet finds it although it is not the shell's parent.
 */
const awaitFirst = 'exec 7>"$1" 5>&2 2>/dev/null; shift; "$@" 2>&5 5>&- 7>&-; code=$?; echo $code >&7; exit $code';

/**
 * Undefined for a container that is running, that died with the cluster namespaces, or that shares its PID namespace.
 */
export function notedExitCode(context: ContainerContext): number | undefined {
  return readJson(exitCodeFile(context), (value): value is number => Number.isInteger(value));
}

function exitCodeFile({ directory }: ContainerContext): string {
  return join(directory, 'exit-code');
}

interface RootOptions {
  readonly isReadOnly: boolean;
  /**
   * Host mounts propagate into the container's mount namespace. Only volumes that ask for propagation may show them.
   */
  readonly follows: boolean;
}

/**
 * Arguments: root, fstab, hostname, number of volumes, and each volume's source, target, kind and options. Volumes are
 * mounted after `pivot_root`, so that a symlink which another container left in one cannot lead to host files.
 */
const makeContainer = (
  image: KeptImage | undefined,
  { isReadOnly, follows }: RootOptions,
): string => `root=$1 table=$2 volumes=$4
hostname "$3"
shift 4
cd "$root/.."
mount -a -T "$table"
${follows ? 'mount --make-rprivate "$root"' : ''}
${image ? mountImage(image) : ''}cd "$root"
pivot_root . old
${mountVolumes}umount -l /old
mount -o remount,bind,ro,nodev /
${isReadOnly ? 'mount -o remount,bind,ro,nodev /image\n' : ''}`;

export interface NamespaceEntry {
  /** `nsenter` arguments that enter the pod's network namespace, or the namespaces of the container's init process. */
  readonly enter: readonly string[];
  /** True if more than one uid is mapped. */
  readonly hasOtherUsers: boolean;
  /** True if `enter` leads to a PID namespace shared with other containers. Default: the container gets its own. */
  readonly sharesProcesses?: boolean;
}

export function firstProgram(context: RootContext, entry: NamespaceEntry): Program {
  const { enter, hasOtherUsers, sharesProcesses = false } = entry;
  const { config, pod } = context;
  const image = imageOf(context);
  const root = image ? prepareImageRoot(context, image) : prepareMachineRoot(context);
  const { tty = false } = config;
  const launcher = execProgram(context, { hasOtherUsers, isFirst: true, tty });
  const isReadOnly = config.linux?.security_context?.readonly_rootfs === true;
  // Only the init process of a new PID namespace needs a parent that waits for it.
  const namespaces = sharesProcesses ? [] : ['--pid', 'sh', '-c', awaitFirst, 'sh', exitCodeFile(context)];
  // Create the image's VOLUME directories and the working directory now: the root may be read-only later.
  const own = (path: string): string[] => ['', path, 'own', ''];
  const follows = config.mounts.some(followsMachine);
  const pins = prepareSubPathPins(config.mounts, dirname(root.path));
  const volumes = [
    ...(image?.volumes ?? []).flatMap(own),
    ...config.mounts.flatMap((mount) => volumeArguments(mount, pins.pinOf(mount))),
    ...own(config.working_dir || '/'),
  ];
  const ofImages = mountImageVolumes(config.mounts);
  const preparation = [root.path, root.mountTable, pod.config.hostname, String(volumes.length / 4), ...volumes];
  const argv = programArguments(context, [...config.command, ...config.args]);
  // The terminal belongs to the container's devpts, so it is allocated after the container is set up.
  const onOwnTerminal = onTerminal(['sh', '-c', `set -e\nexec 4>&2 2>&3\n${launcher.script}`, 'sh', ...argv]);
  const parts = [...pins.args, ...ofImages.args, ...preparation, ...(tty ? onOwnTerminal : argv)];
  const making = `set -e\nexec 4>&2 2>&3\n${pins.script}${ofImages.script}${makeContainer(image, { isReadOnly, follows })}`;
  const script = `${making}${tty ? 'exec "$@" 2>&4' : launcher.script}`;
  return {
    file: 'nsenter',
    args: [
      ...enter,
      'unshare',
      '--mount',
      `--propagation=${follows ? 'slave' : 'private'}`,
      '--uts',
      ...(sharesIpc(pod.config) ? [] : ['--ipc']),
      '--cgroup',
      ...namespaces,
      'sh',
      '-c',
      script,
      'sh',
      ...parts,
    ],
    launch: { cwd: '/', env: { ...environment(context, tty), ...launcher.env } },
    reportsStart: true,
  };
}

export function programForExec(
  context: ContainerContext,
  { argv, tty }: Command,
  { enter, hasOtherUsers }: NamespaceEntry,
): Program {
  const { script, env } = execProgram(context, { hasOtherUsers, isFirst: false, tty });
  const shell = ['sh', '-c', `set -e\n${script}`, 'sh', ...programArguments(context, argv)];
  return {
    file: 'nsenter',
    args: [...enter, ...(tty ? onTerminal(shell) : shell)],
    launch: { cwd: '/', env: { ...environment(context, tty), ...env } },
  };
}

function programArguments({ config }: ContainerContext, argv: readonly string[]): string[] {
  const path = config.envs.findLast(({ key }) => key === 'PATH')?.value ?? defaultPath;
  return [config.working_dir || '/', path, ...argv];
}

/**
 * The container's environment variables are passed as `V0`, `V1` and so on, and get their real names at the last
 * moment. That way they cannot affect the host programs that set up the container, and do not show in a process list.
 */
function environment(context: ContainerContext, tty: boolean): NodeJS.ProcessEnv {
  const carriers = variablesOf(context, tty).map((variable, index) => [`V${index}`, variable] as const);
  return { ...toolEnvironment(), [markerVariable]: context.marker, ...Object.fromEntries(carriers) };
}

function variablesOf({ config, marker, pod }: ContainerContext, tty: boolean): string[] {
  const variables = new Map([
    ['PATH', defaultPath],
    ...(tty ? [['TERM', terminalType] as const] : []),
    ['HOME', (config.linux?.security_context?.run_as_user?.value ?? 0) === 0 ? '/root' : '/'],
    ['HOSTNAME', pod.config.hostname],
    ...config.envs.map(({ key, value }) => [key, value] as const),
    [markerVariable, marker],
  ]);
  return [...variables].map(([name, value]) => `${name}=${value}`);
}

interface ExecOptions {
  readonly hasOtherUsers: boolean;
  /** True for the container's init process, which reports its start. */
  readonly isFirst: boolean;
  readonly tty: boolean;
}

/** A script fragment that execs the program with the container's user and capabilities, and the variables it needs. */
function execProgram(context: ContainerContext, { hasOtherUsers, isFirst, tty }: ExecOptions) {
  const user = userOf(context);
  const capabilities = capabilityArgsOf(context.config);
  const variables = variablesOf(context, tty).map((_, index) => `"$V${index}"`);
  const program = `-i ${variables.join(' ')} "$@"`;
  const report = isFirst ? "printf '\\0' >&3\n" : '';
  const restore = isFirst ? ' 2>&4 3>&- 4>&-' : '';
  const tool: typeof starterCommand = imageOf(context) ? starterCommand : (name) => name;
  const inside = `set -e\n${findProgram}${report}exec ${tool('env')} ${program}${restore}`;
  const isRoot = user.uid === 0 && user.gid === 0;
  // A non-root user has no capabilities to drop.
  const last =
    capabilities.mustDrop && (hasOtherUsers || isRoot)
      ? `chroot /image ${tool('setpriv')} ${capabilities.final} ${hasOtherUsers ? changeUser(user) : ''}`
      : changeRoot(user, hasOtherUsers);
  const script = `${adjustOomScore(context)}exec setpriv ${capabilities.entering} ${last} ${tool('sh')} -c "$BEGIN" sh "$@"`;
  return { script, env: { BEGIN: inside } };
}

/**
 * A script fragment. Lowering the score needs `CAP_SYS_RESOURCE` on the host; without it the container inherits the
 * kubelet's.
 */
function adjustOomScore({ config }: ContainerContext): string {
  const score = config.linux?.resources?.oom_score_adj;
  return score === undefined ? '' : `{ echo ${score} > /proc/self/oom_score_adj; } 2>/dev/null || :\n`;
}

interface User {
  readonly uid: number;
  readonly gid: number;
  readonly groups: readonly number[];
}

function userOf({ config }: ContainerContext): User {
  const {
    run_as_user: user,
    run_as_group: group,
    supplemental_groups: groups = [],
  } = config.linux?.security_context ?? {};
  return { uid: Number(user?.value ?? 0), gid: Number(group?.value ?? 0), groups: groups.map(Number) };
}

/** Additional `setpriv` arguments. */
function changeUser({ uid, gid, groups }: User): string {
  return `--reuid=${uid} --regid=${gid} ${groups.length > 0 ? `--groups=${groups.join(',')}` : '--clear-groups'}`;
}

/** The command that chroots into the image. That needs a capability that only root has. */
function changeRoot({ uid, gid, groups }: User, hasOtherUsers: boolean): string {
  if (hasOtherUsers) return `chroot --userspec=${uid}:${gid} --groups=${groups.join(',')} /image`;
  if (uid === 0 && gid === 0) return 'chroot /image';
  // An ordinary user has only one uid, which a new user namespace can map to any number.
  return `unshare --user --map-user=${uid} --map-group=${gid} --root=/image`;
}

/** True if host mounts propagate into the volume. A container's own mounts never propagate to the host. */
export function followsMachine({ propagation = 'PROPAGATION_PRIVATE' }: Mount): boolean {
  return propagation !== 'PROPAGATION_PRIVATE';
}

function volumeArguments(mount: Mount, pin: string | undefined): string[] {
  const { host_path: hostPath, container_path: containerPath, readonly } = mount;
  if (!existsSync(hostPath)) throw new OperatingError('INVALID_CONTAINER', `the volume at ${hostPath} does not exist`);
  // Inside the container, a host symlink would resolve to the container's own files.
  const source = realpathSync(hostPath);
  const kind = statSync(source).isDirectory() ? 'directory' : 'file';
  const options = readonly ? readOnlyBind(source) : writableBind(source);
  return [pin ?? source, containerPath, kind, followsMachine(mount) ? options : `${options},rprivate`];
}

/** A container's root may create device nodes but must not open them: nothing else protects the host's disks. */
function writableBind(source: string): string {
  return source.startsWith('/dev/') && !source.startsWith('/dev/shm/') ? 'rbind' : 'rbind,nodev';
}
