/**
 * Implements `Isolation` for the process runtime, which isolates nothing: containers use the host's files and network.
 * On Linux, each pod gets an address in 127.0.0.0/8.
 */
import { createHash } from 'node:crypto';
import { chownSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { lookUpProgram } from '@flotilla/base/child-process';
import type { ContainerConfig } from '@flotilla/cri';
import {
  type ProcessIdentity,
  adjustOomScore,
  listDescendants,
  isRunning,
  readBootId,
  sendSignal,
  signalGroup,
} from '@flotilla/linux';
import type { AddressPool } from './address-pool.ts';
import { prepareRoot, prepareWorkingDirectory } from './container-directory.ts';
import { markerVariable, processEnvironment } from './environment.ts';
import type { Command, ContainerContext, Isolation, Launch, Program } from './isolation.ts';
import { onTerminal, terminalType } from './terminal.ts';
import { waiter } from './waiter.ts';

export interface MachineOptions {
  /** The pool from which pod IPs are allocated. Undefined if pods share the host's address. */
  readonly addresses: AddressPool | undefined;
  /** The node's IP address, which is also the IP of `hostNetwork` pods. */
  readonly hostAddress: string;
  /** True to let the Node.js replicas of each Deployment share their ports. Default: false. */
  readonly sharesPorts?: boolean;
}

export function openMachine({ addresses, hostAddress, sharesPorts = false }: MachineOptions): Isolation {
  return {
    name: 'process',
    epoch: readBootId(),
    async openPod(_id, config) {
      const network = config.linux?.security_context?.namespace_options?.network ?? 'POD';
      const pool = network === 'POD' ? addresses : undefined;
      return { address: pool ? pool.allocate() : hostAddress, ownAddress: pool !== undefined };
    },
    holdPod({ address, ownAddress }) {
      if (ownAddress) addresses?.hold(address);
    },
    closePod({ address, ownAddress }) {
      if (ownAddress) addresses?.release(address);
      return Promise.resolve();
    },
    async prepare({ config }) {
      if (config.command.length > 0) return config;
      throw new OperatingError(
        'INVALID_CONTAINER',
        'the process runtime has no images, so the container needs a "command" that is installed on the node',
      );
    },
    firstProgram(context) {
      const { command: argv, args, mounts } = context.config;
      const [command = '', ...more] = [...argv, ...args];
      const root = rootOf(context);
      prepareRoot(root, mounts);
      const launch = launchOf(context, sharesPorts ? nameReplicaSockets(context) : undefined);
      if (launch.uid !== undefined || launch.gid !== undefined) chownSync(root, launch.uid ?? 0, launch.gid ?? 0);
      const program = isAbsolute(command) ? mountedCommand(context, command) : command;
      return belowWaiter(spawned({ argv: [program, ...more], tty: context.config.tty === true }, launch));
    },
    spawned(pid, { linux }) {
      const score = linux?.resources?.oom_score_adj;
      if (score !== undefined) adjustOomScore(pid, score);
    },
    programForExec(context, command) {
      if (command.user === undefined) return spawned(command, launchOf(context));
      throw new OperatingError('INVALID_CONTAINER', "the process runtime can't run a command as another user");
    },
    signal: signalUnsandboxed,
  };
}

/** Sends a signal to the processes of a container of the process runtime. */
function signalUnsandboxed(leader: ProcessIdentity, signal: NodeJS.Signals | number): void {
  // The main program's process group is signaled separately, because programs such as `timeout` and `tini` start a
  // new process group.
  const [program] = isRunning(leader) ? listDescendants(leader.pid) : [];
  if (program !== undefined) sendSignal(-program, signal);
  signalGroup(leader, signal);
}

/**
 * Wraps a program so that it runs as the child of a shell that records its exit code. The program's environment and
 * arguments are passed in the variables `V0`, `V1` and so on, so that the shell neither changes nor interprets them.
 * @throws OperatingError `INVALID_CONTAINER` if the executable is not found or may not be executed
 */
function belowWaiter({ file, args, launch }: Program): Program {
  const found = lookUpProgram(file, { path: launch.env['PATH'] ?? '', cwd: launch.cwd });
  if (found !== 'found') {
    const problem = found === 'EACCES' ? 'permission denied' : 'executable file not found';
    throw new OperatingError('INVALID_CONTAINER', `"${file}": ${problem}`);
  }
  const variables = Object.entries(launch.env).map(([name, value]) => `${name}=${value}`);
  // `env` would mistake a program path that contains "=" for a variable assignment, so such a program is run through
  // `nice -n 0`.
  const words = [...variables, ...(file.includes('=') ? ['nice', '-n', '0'] : []), file, ...args];
  const script = `printf '\\0' >&3; exec /usr/bin/env -i -- ${words.map((_, index) => `"$V${index}"`).join(' ')} 3>&-`;
  const carriers = Object.fromEntries(words.map((word, index) => [`V${index}`, word]));
  const [shell, ...waiterArgs] = waiter;
  return {
    file: shell,
    args: [...waiterArgs, shell, '-c', script],
    launch: { ...launch, env: { [markerVariable]: launch.env[markerVariable], ...carriers } },
  };
}

function spawned({ argv, tty }: Command, launch: Launch): Program {
  const [file = '', ...args] = tty ? onTerminal(argv) : argv;
  return { file, args, launch: tty ? { ...launch, env: { TERM: terminalType, ...launch.env } } : launch };
}

function rootOf({ directory }: ContainerContext): string {
  return join(directory, 'root');
}

/** Returns a path prefix that is the same for all revisions of a Deployment's container, or undefined for other pods. */
function nameReplicaSockets({ pod, config }: ContainerContext): string | undefined {
  const { metadata, labels } = pod.config;
  const revision = labels['pod-template-hash'];
  if (revision === undefined) return undefined;
  const [deployment] = metadata.name.split(`-${revision}-`);
  // The API's port tells the clusters on this machine apart, even those of the same name.
  const cluster = config.envs.find(({ key }) => key === 'KUBERNETES_SERVICE_PORT')?.value;
  const identity = [cluster, metadata.namespace, deployment, config.metadata.name].join('/');
  // On macOS, the temporary directory is private to its user, and a socket's path has at most 103 bytes.
  return join(tmpdir(), `flotilla-${createHash('sha256').update(identity).digest('hex').slice(0, 16)}-`);
}

/** Returns the spawn options for a container's main process and for its execs. */
function launchOf(context: ContainerContext, replicaSockets?: string): Launch {
  const { config, marker, pod } = context;
  const root = rootOf(context);
  const address = pod.ownAddress ? pod.address : undefined;
  return {
    cwd: prepareWorkingDirectory(root, config),
    env: processEnvironment({
      envs: config.envs,
      marker,
      address,
      replicaSockets,
      hostname: pod.config.hostname,
      home: root,
    }),
    ...launchUser(config),
  };
}

/**
 * Resolves an absolute command that is inside a volume. For example, with a mount at `/app`, `/app/run` becomes a path
 * below the container's root directory. Other commands are returned unchanged.
 */
function mountedCommand(context: ContainerContext, command: string): string {
  const inside = context.config.mounts.some((mount) => command.startsWith(`${mount.container_path}/`));
  return inside ? join(rootOf(context), command) : command;
}

/**
 * Returns the uid and gid with which to spawn the container's processes.
 * @throws OperatingError `INVALID_CONTAINER` if the kubelet is not root and the container asks for a different user or
 *   group
 */
function launchUser({ linux }: ContainerConfig): Pick<Launch, 'uid' | 'gid'> {
  const uid = linux?.security_context?.run_as_user?.value;
  const gid = linux?.security_context?.run_as_group?.value;
  const [ownUser, ownGroup] = [process.getuid?.(), process.getgid?.()];
  if (ownUser === 0) return { ...(uid !== undefined && { uid }), ...(gid !== undefined && { gid }) };
  if ((uid ?? ownUser) === ownUser && (gid ?? ownGroup) === ownGroup) return {};
  const wanted = `user ${uid ?? ownUser} and group ${gid ?? ownGroup}`;
  throw new OperatingError(
    'INVALID_CONTAINER',
    `a kubelet that runs as user ${ownUser} and group ${ownGroup} cannot run a container as ${wanted}`,
  );
}
