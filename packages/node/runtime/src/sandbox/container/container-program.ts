/**
 * Builds the command lines that start a container's init process in new namespaces, and that run a command in an
 * existing container.
 */
import type { ContainerConfig } from '@flotilla/cri';
import { type ProcessIdentity, toolEnvironment } from '@flotilla/linux';
import { containerUserOf } from '../../process/container-user.ts';
import { readOnlyPerl, userNamespaceToEnter } from '../../namespaces/cluster-namespaces.ts';
import { markerVariable } from '../../process/environment.ts';
import type { Command, ContainerContext, Program } from '../../process/isolation.ts';
import { terminalType } from '../../process/terminal.ts';
import { waiter } from '../../process/waiter.ts';
import { type Step, initArguments } from '../init/init.ts';
import {
  type Users,
  dropPrivileges,
  firstSteps,
  limitSteps,
  emulateOwners,
  userNamespaceOptionOf,
} from '../init/process-steps.ts';
import { hasHostIpc, sharesIpc } from '../pod/pod-ipc.ts';
import { hasHostPid } from '../pod/pod-processes.ts';
import { sharesCgroups } from './cgroup-files.ts';
import { type RootOptions, prepareRoot } from './container-root.ts';
import { readKeptImage } from './image-root.ts';
import { openTerminal } from './kernel-mounts.ts';
import { type RootContext, defaultPath, standardPath } from './machine-root.ts';
import { enterUsers, prepareUsers } from './user-steps.ts';
import { comesFromMachine, followsMachine } from './volume-mounts.ts';

/**
 * A shell script that runs its arguments as a child, which becomes init of the new PID namespace, and exits with the
 * child's exit code. `unshare --fork` is not used because it loses the exit code of a killed child. The shell's own
 * "Killed" message is discarded.
 */
const awaitFirst = 'exec 5>&2 2>/dev/null; (exec "$@" 2>&5 5>&-); exit $?';

/**
 * A shell script that opens the host's mount namespace as descriptor 4 and then executes its arguments, so that the
 * container's setup program inherits the descriptor.
 */
const passMachineMounts = 'exec "$@" 4</proc/self/ns/mnt';

/**
 * A shell script that opens the namespace file in `$0` as descriptor 5 and then executes its arguments. It must run
 * before `nsenter`, because the path is valid only on the host.
 */
const openNamespace = 'exec "$@" 5<"$0"';

export interface StartOptions extends Omit<RootOptions, 'joinsPids'> {
  /**
   * The `nsenter` arguments that enter the pod's namespaces. For a `hostPID` pod, they enter the node's PID namespace.
   */
  readonly enter: readonly string[];
  /**
   * The path of a PID namespace that this container shares with other containers, if any. It is joined only after the
   * host's mounts have been removed, because the other containers can read the mount table of every process in that
   * namespace.
   */
  readonly sharedPids: string | undefined;
}

export function firstProgram(context: RootContext, options: StartOptions): Program {
  const { enter, sharedPids } = options;
  const { config, pod } = context;
  const { tty = false } = config;
  const { uid, gid } = containerUserOf(config);
  const joinsPids = sharedPids !== undefined;
  const sharesProcesses = joinsPids || hasHostPid(pod.config);
  const root = prepareRoot(context, { ...options, joinsPids });
  const sharesMounts = config.mounts.some((mount) => comesFromMachine(mount, context));
  const steps: Step[] = [
    ['report_to', 3],
    ...(sharesMounts ? [['hold_machine_mounts', 4] as const] : []),
    ...firstSteps(config),
    ['set_hostname', pod.config.hostname],
    ...(config.network?.type === 'loopback' ? [['isolate_network'] as const] : []),
    ...prepareUsers(context),
    ...root.begin,
    // The process that relays the terminal stays outside the new PID namespace, so that the container's program becomes
    // PID 1.
    ...(tty && !sharesProcesses ? ([['unshare_pids'], ['continue_on_terminal']] as const) : []),
    ...(joinsPids ? [['join_pids', 5] as const] : []),
    ...root.finish,
    ...(tty && sharesProcesses ? [['continue_on_terminal'] as const] : []),
    ...(tty ? [] : [[joinsPids ? 'continue_in_child' : 'start_session'] as const]),
    ...limitSteps(config),
    ...enterUsers(context),
    ...(hasOwnUserNamespace(config, options) ? [['map_user', uid, gid] as const] : []),
    ...dropPrivileges(config, options),
    ...(options.isBuildStep === true && !options.hasOtherUsers ? emulateOwners(config) : []),
    ...(config.start_gate === true ? [['use_start_gate'] as const] : []),
    ...(config.has_init === true ? [['continue_below_init'] as const] : []),
    execute(context, [...config.command, ...config.args]),
  ];
  // This wrapper is used only if the container gets a new PID namespace, whose init process needs a parent that waits
  // for it.
  const parent = [...(tty ? [] : ['--pid']), 'sh', '-c', awaitFirst, 'sh'];
  const [file, ...prefix] = [
    ...(sharesMounts ? ['sh', '-c', passMachineMounts, 'sh'] : []),
    ...(joinsPids ? ['sh', '-c', openNamespace, sharedPids] : []),
    'nsenter',
  ];
  return {
    file,
    args: [
      ...prefix,
      ...enter,
      // With `--no-fork`, the waiter (the shell that records the container's exit code) stays in the kubelet's PID
      // namespace, and only its child runs in the PID namespace that `enter` specifies.
      '--no-fork',
      ...waiter,
      'unshare',
      '--mount',
      `--propagation=${config.mounts.some(followsMachine) ? 'slave' : 'private'}`,
      '--uts',
      ...(sharesIpc(pod.config) || hasHostIpc(pod.config) ? [] : ['--ipc']),
      // A `hostPID` pod gets a fresh /proc, because the setup steps need /proc/self, and the cluster's /proc does not
      // show processes of the host's PID namespace.
      ...(hasHostPid(pod.config) ? ['--mount-proc'] : []),
      ...(sharesCgroups(config) ? [] : ['--cgroup']),
      ...(sharesProcesses ? [] : parent),
      readOnlyPerl,
      ...initArguments(steps),
    ],
    launch: { cwd: '/', env: environment(context, tty) },
  };
}

export interface ExecOptions extends Users {
  readonly cluster: ProcessIdentity;
  /** The pid of the container's init process. */
  readonly first: number;
}

export function programForExec(context: ContainerContext, { argv, tty }: Command, options: ExecOptions): Program {
  const { config } = context;
  const { cluster, first } = options;
  // The command joins these namespaces of the container's init process. The mount namespace is opened first: once init
  // is in the container's mount namespace, it is in all the container's other namespaces too.
  const kinds = [
    'mnt',
    'uts',
    ...(hasHostIpc(context.pod.config) ? [] : ['ipc']),
    'cgroup',
    'net',
    'pid',
    ...(hasOwnUserNamespace(config, options) ? ['user'] : []),
  ];
  const entersUsers = userNamespaceOptionOf(config) !== undefined;
  const steps: Step[] = [
    ...firstSteps(config),
    ...limitSteps(config),
    ...(entersUsers ? [['hold_users', `/proc/${first}/ns/user`] as const] : []),
    ['join_namespaces', ...userNamespaceToEnter(cluster.pid), ...kinds.map((kind) => `/proc/${first}/ns/${kind}`)],
    ...(tty ? [openTerminal('', config, options)] : []),
    [tty ? 'continue_on_terminal' : 'continue_in_child'],
    ...(entersUsers ? [['enter_users'] as const] : []),
    ...dropPrivileges(config, options),
    execute(context, argv),
  ];
  return {
    file: `/proc/${cluster.pid}/root${readOnlyPerl}`,
    args: initArguments(steps),
    launch: { cwd: '/', env: environment(context, tty) },
  };
}

/**
 * Returns true if the container needs a nested user namespace. That is the case if it runs as a non-root user or group
 * while the cluster's user namespace maps only one uid.
 */
function hasOwnUserNamespace(config: ContainerConfig, { hasOtherUsers }: Users): boolean {
  const { uid, gid } = containerUserOf(config);
  return !hasOtherUsers && (uid !== 0 || gid !== 0);
}

function execute(context: ContainerContext, argv: readonly string[]): Step {
  return ['execute', context.config.working_dir || '/', searchPathOf(context), ...argv];
}

function searchPathOf(context: ContainerContext): string {
  const own = context.config.envs.findLast(({ key }) => key === 'PATH');
  return own?.value ?? (readKeptImage(context) ? standardPath : defaultPath);
}

/**
 * Returns the environment for the programs that set up a container. The container's own variables are passed as `V0`,
 * `V1` and so on, and get their real names just before the container's program starts. That way they cannot affect the
 * setup programs, and do not appear in a process list.
 */
function environment(context: ContainerContext, tty: boolean): NodeJS.ProcessEnv {
  const carriers = variablesOf(context, tty).map((variable, index) => [`V${index}`, variable] as const);
  return { ...toolEnvironment(), [markerVariable]: context.marker, ...Object.fromEntries(carriers) };
}

function variablesOf(context: ContainerContext, tty: boolean): string[] {
  const { config, marker, pod } = context;
  const variables = new Map([
    // This variable marks the container's processes. It is listed first because `findMarked` reads only the beginning
    // of a container process's environment, and again last so that the pod cannot override its value.
    [markerVariable, marker],
    ['PATH', searchPathOf(context)],
    ...(tty || config.tty === true ? [['TERM', terminalType] as const] : []),
    ['HOME', containerUserOf(config).uid === 0 ? '/root' : '/'],
    ['HOSTNAME', pod.config.hostname],
    ...config.envs.map(({ key, value }) => [key, value] as const),
    [markerVariable, marker],
  ]);
  return [...variables].map(([name, value]) => `${name}=${value}`);
}
