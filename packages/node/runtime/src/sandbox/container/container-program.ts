/** Builds the commands that start a container's init process in new namespaces, and that exec into the container. */
import type { ContainerConfig } from '@flotilla/cri';
import { type ProcessIdentity, toolEnvironment } from '@flotilla/linux';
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
  pretendOtherUsers,
  containerUserOf,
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
 * The first child is init of the new PID namespace. `unshare --fork` would wait for it too, but loses the exit code of
 * a killed child. The shell's own "Killed" message is discarded.
 */
const awaitFirst = 'exec 5>&2 2>/dev/null; (exec "$@" 2>&5 5>&-); exit $?';

/** Gives the init program the machine's mount namespace as descriptor 4. */
const passMachineMounts = 'exec "$@" 4</proc/self/ns/mnt';

/** Opens the namespace of its first argument as descriptor 5. The path is the host's, so this comes before `nsenter`. */
const openNamespace = 'exec "$@" 5<"$0"';

export interface StartOptions extends Omit<RootOptions, 'joinsPids'> {
  /** `nsenter` arguments that enter the pod's namespaces. With `hostPID` they lead to the node's PID namespace. */
  readonly enter: readonly string[];
  /**
   * Path of a PID namespace that other containers are in. It is entered only once the host's mounts are gone, because
   * they can read every process's mount table. Default: none.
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
    // The process that relays the terminal stays outside a new PID namespace, so that the program is its init.
    ...(tty && !sharesProcesses ? ([['unshare_pids'], ['continue_on_terminal']] as const) : []),
    ...(joinsPids ? [['join_pids', 5] as const] : []),
    ...root.finish,
    ...(tty && sharesProcesses ? [['continue_on_terminal'] as const] : []),
    ...(tty ? [] : [[joinsPids ? 'continue_in_child' : 'start_session'] as const]),
    ...limitSteps(config),
    ...enterUsers(context),
    ...(hasOwnUserNamespace(config, options) ? [['map_user', uid, gid] as const] : []),
    ...(options.isBuildStep === true && !options.hasOtherUsers ? pretendOtherUsers() : []),
    ...dropPrivileges(config, options),
    ...(config.start_gate === true ? [['use_start_gate'] as const] : []),
    ...(config.has_init === true ? [['continue_below_init'] as const] : []),
    execute(context, [...config.command, ...config.args]),
  ];
  // Only the init process of a new PID namespace needs a parent that waits for it.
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
      // The waiter stays in this process's PID namespace; its child is in the one that `enter` names.
      '--no-fork',
      ...waiter,
      'unshare',
      '--mount',
      `--propagation=${config.mounts.some(followsMachine) ? 'slave' : 'private'}`,
      '--uts',
      ...(sharesIpc(pod.config) || hasHostIpc(pod.config) ? [] : ['--ipc']),
      // The steps need /proc/self, which the cluster's /proc lacks for a process of the machine.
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
  // The mount namespace is opened first: if that one is the container's already, so are the others.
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

/** With only one uid mapped, another user needs a user namespace of its own. */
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
 * The container's environment variables are passed as `V0`, `V1` and so on, and get their real names at the last
 * moment. That way they cannot affect the host programs that set up the container, and do not show in a process list.
 */
function environment(context: ContainerContext, tty: boolean): NodeJS.ProcessEnv {
  const carriers = variablesOf(context, tty).map((variable, index) => [`V${index}`, variable] as const);
  return { ...toolEnvironment(), [markerVariable]: context.marker, ...Object.fromEntries(carriers) };
}

function variablesOf(context: ContainerContext, tty: boolean): string[] {
  const { config, marker, pod } = context;
  const variables = new Map([
    // It comes first, where `findMarked` looks, and again last, so that the pod can't override it.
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
