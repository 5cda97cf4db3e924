/**
 * Implements `Isolation` for the sandbox runtime. Each pod gets a network namespace and an IP, and each container gets
 * separate mount, PID and UTS namespaces.
 */
import { existsSync } from 'node:fs';
import { type EndStep, OperatingError, endAfter } from '@flotilla/base';
import type { ContainerConfig, PodSandboxConfig, RuntimeNotice } from '@flotilla/cri';
import {
  type UserNamespace,
  childCgroup,
  listChildProcesses,
  createParentCgroup,
  initOfNamespace,
  type ProcessIdentity,
  removeCgroup,
  sendSignal,
  signalGroup,
} from '@flotilla/linux';
import type { Images } from '@flotilla/oci';
import { containerUserOf } from '../process/container-user.ts';
import { type ClusterNamespaces, enterNamespaces, enterUser, podNetwork } from '../namespaces/cluster-namespaces.ts';
import { type CgroupTimer, podLevelLimits, podLimits, writeLimits } from '../pod-cgroup.ts';
import { containerCgroup } from '../process/container-cgroup.ts';
import type { SandboxRecord } from '../process/container-record.ts';
import type { ContainerContext, Isolation } from '../process/isolation.ts';
import { writeCgroupFiles } from './container/cgroup-files.ts';
import { firstProgram, programForExec } from './container/container-program.ts';
import { withDeviceMounts } from './container/devices.ts';
import { readAccounts, withExecUser } from './container/exec-user.ts';
import { keepImage } from './container/image-root.ts';
import { prepareImageVolumes } from './container/image-volumes.ts';
import type { KeepId } from './container/keep-id.ts';
import { pathsToCover } from './container/machine-files.ts';
import { withFileRights } from './init/capabilities.ts';
import { toNodeId, userNamespaceOptionOf, withUserNamespace } from './init/process-steps.ts';
import { containerNotices, oneUserNotice } from './notices.ts';
import { closePodIpc, enterPodIpc, hasPodIpc, openPodIpc, sharesIpc } from './pod/pod-ipc.ts';
import type { PodLinks } from './pod/pod-links.ts';
import {
  closePodProcesses,
  enterNodeProcesses,
  hasHostPid,
  hasPodProcesses,
  openPodProcesses,
  podProcesses,
  sharesProcesses,
} from './pod/pod-processes.ts';
import { setPodSysctls } from './pod/pod-sysctls.ts';
import { closePodUsers, openPodUsers, ownUsersOf } from './pod/pod-users.ts';

export interface IsolationOptions {
  readonly namespaces: ClusterNamespaces;
  readonly links: PodLinks;
  /** The node's IPs, which `hostNetwork` pods use. */
  readonly nodeAddresses: readonly [string, ...string[]];
  readonly users: UserNamespace;
  /**
   * Lets containers run under the host user's own uid (see `container/keep-id.ts`). Default: this is disabled for all
   * containers.
   */
  readonly keepId?: KeepId | undefined;
  readonly images: Images;
  readonly podMaxPids: number;
  /** Host paths that no container may see. */
  readonly privatePaths: readonly string[];
  /** Host directories that are masked, so that they appear empty in any volume that contains them. */
  readonly statePaths: readonly string[];
  readonly timeCgroup: CgroupTimer;
  /** Reports a notice, which the kubelet records as an Event on the pod. */
  tell(notice: RuntimeNotice): void;
}

export function sandboxIsolation(options: IsolationOptions): Isolation {
  const { images, keepId, tell } = options;
  const { hasOtherUsers } = options.users;
  /** The IDs of the sandboxes that have already received the warning that only one uid is mapped. */
  const warned = new Set<string>();
  const pods = isolatePods(options);
  return {
    name: 'sandbox',
    ...pods,
    ...isolateContainers(options),
    closePod(pod) {
      warned.delete(pod.id);
      return pods.closePod(pod);
    },
    async prepare({ config: asked, directory, pod }) {
      const config = withDeviceMounts(asked);
      const isMachine = options.namespaces.hasMachineNetwork;
      for (const notice of containerNotices(pod.config.metadata, config, { isMachine })) tell(notice);
      const image = await images.prepare(config, directory);
      if (image && !hasOtherUsers && containerUserOf(image.config).uid === 0 && !warned.has(pod.id)) {
        warned.add(pod.id);
        tell(oneUserNotice(pod.config.metadata, config.metadata.name));
      }
      if (!image && config.command.length === 0) {
        throw new OperatingError(
          'INVALID_CONTAINER',
          'the image "none" has no entrypoint, so the container needs a "command" that is installed on the machine',
        );
      }
      const completed = image?.config ?? config;
      const ownUsers = ownUsersOf(pod.config);
      const kept = await keepId?.prepare(completed, pod.config.metadata);
      const keepsIds = kept !== undefined;
      const prepared = kept ?? (ownUsers ? withUserNamespace(completed, ownUsers) : completed);
      if (hasOtherUsers) checkIds(prepared, options);
      if (keepId && kept)
        await openPodUsers(options.namespaces, pod.id, {
          users: keepId.users,
          ownsNetwork: false,
          owner: keepId.unusedUid,
        });
      if (image) {
        const recheck = config.metadata.attempt > 0;
        const copy = keepsIds ? await images.layersOf(config.image.image, directory, { keepsIds, recheck }) : image;
        keepImage(directory, { ...image, ...copy });
      }
      return prepareImageVolumes(prepared, directory, images, { keepsIds });
    },
  };
}

/**
 * Checks that the container's user and groups are mapped in its user namespace.
 * @throws OperatingError `ID_NOT_MAPPED` or `INVALID_CONTAINER` if an ID is not mapped
 */
function checkIds(config: ContainerConfig, { users, keepId }: IsolationOptions): void {
  const { uid, groups } = containerUserOf(config);
  const own = userNamespaceOptionOf(config);
  if (!own) return users.checkIds([uid, ...groups]);
  const missing = [
    ...(toNodeId(own.uids, uid) === undefined ? [uid] : []),
    ...groups.filter((gid) => toNodeId(own.gids, gid) === undefined),
  ];
  if (missing.length === 0) return;
  if (keepId) users.checkIds(missing);
  const message = `user or group ${missing[0]} does not exist in the pod's user namespace: use an id below 65535`;
  throw new OperatingError('INVALID_CONTAINER', message);
}

type PodIsolation = Pick<Isolation, 'epoch' | 'openPod' | 'holdPod' | 'resizePod' | 'closePod' | 'sweepPod'>;

/**
 * Returns the `Isolation` methods that create and remove the cgroup and the namespaces that a pod's containers share.
 */
function isolatePods(options: IsolationOptions): PodIsolation {
  const { namespaces, links, nodeAddresses, podMaxPids, keepId, timeCgroup } = options;
  const { pid, startTime, bootId } = namespaces.identity;
  const epoch = `${bootId}/${pid}/${startTime}`;
  const podCgroup = (id: string) => childCgroup(namespaces.cgroup, id);
  const discardNetwork = async (id: string): Promise<void> => {
    if (existsSync(podNetwork(namespaces, id))) await links.discard(id);
  };
  return {
    epoch,
    async openPod(id, config) {
      const endings: EndStep[] = [];
      const ownAddress = config.linux?.security_context?.namespace_options?.network !== 'NODE';
      try {
        endings.unshift(() => void removeCgroup(podCgroup(id)));
        await timeCgroup('create', () => {
          createParentCgroup(podCgroup(id));
          writeLimits(podCgroup(id), podLimits(config, podMaxPids));
        });
        for (const { open, close } of sharedBy(config)) {
          await open(namespaces, id);
          endings.unshift(() => close(namespaces, id));
        }
        const users = ownUsersOf(config) ?? (config.may_keep_ids === true ? keepId?.users : undefined);
        if (users) {
          endings.unshift(
            () => closePodUsers(namespaces, id),
            () => discardNetwork(id),
          );
          const owner = ownUsersOf(config) ? undefined : keepId?.unusedUid;
          await openPodUsers(namespaces, id, { users, ownsNetwork: ownAddress, owner });
        }
        const [address, ...furtherAddresses] = ownAddress ? await links.add(id, config.metadata) : nodeAddresses;
        if (ownAddress) endings.unshift(() => links.remove({ id, address, hasNamespace: true }));
        await setPodSysctls(namespaces, id, config);
        return { address, furtherAddresses, ownAddress };
      } catch (error) {
        return await endAfter(error, endings);
      }
    },
    holdPod({ address, ownAddress }) {
      if (ownAddress) links.hold(address);
    },
    resizePod: (id, resources) => timeCgroup('update', () => writeLimits(podCgroup(id), podLevelLimits(resources))),
    async closePod({ id, address, ownAddress, epoch: openedIn, config }) {
      await timeCgroup('destroy', () => removeCgroup(podCgroup(id)));
      if (openedIn === epoch) for (const { close } of sharedBy(config)) await close(namespaces, id);
      await closePodUsers(namespaces, id);
      if (ownAddress) await links.remove({ id, address, hasNamespace: openedIn === epoch });
    },
    async sweepPod(id) {
      removeCgroup(podCgroup(id));
      if (hasPodProcesses(namespaces, id)) await closePodProcesses(namespaces, id);
      if (hasPodIpc(namespaces, id)) await closePodIpc(namespaces, id);
      await closePodUsers(namespaces, id);
      await discardNetwork(id);
    },
  };
}

/** Returns the `Isolation` methods that start containers, exec into them and send them signals. */
function isolateContainers(options: IsolationOptions): Omit<Isolation, keyof PodIsolation | 'name' | 'prepare'> {
  const { namespaces } = options;
  const { hasOtherUsers } = options.users;
  /**
   * Returns the path of the PID namespace that a container shares with other containers of its pod, or undefined if
   * there is none.
   */
  const sharedPidsOf = ({ pod, target }: ContainerContext): string | undefined => {
    if (hasHostPid(pod.config)) return undefined;
    const first = target && initOfNamespace(target);
    if (first !== undefined) return `/proc/${first}/ns/pid`;
    return sharesProcesses(pod.config) ? podProcesses(namespaces, pod.id) : undefined;
  };
  return {
    firstProgram(context, cgroup) {
      const { ownAddress, id } = (context.networkOwner ?? context).pod;
      const network = ownAddress ? podNetwork(namespaces, id) : namespaces.network;
      const ipc = sharesIpc(context.pod.config) ? [enterPodIpc(namespaces, context.pod.id)] : [];
      const enter = [...enterNamespaces({ ...namespaces, network }), ...ipc];
      const hostPid = hasHostPid(context.pod.config) ? [enterNodeProcesses(namespaces)] : [];
      // The `hostPID` flag comes last so that it overrides the earlier `--pid`: `nsenter` uses the last of repeated
      // flags.
      const entry = { enter: [...enter, ...hostPid], hasOtherUsers, sharedPids: sharedPidsOf(context) };
      const covered = pathsToCover(options.privatePaths);
      return firstProgram(
        { ...context, covered, statePaths: options.statePaths, isMachine: namespaces.hasMachineNetwork },
        { ...entry, controllers: cgroup?.controllers ?? [] },
      );
    },
    programForExec(context, command, leader) {
      const first = initOf(leader, context.pod);
      if (first === undefined) {
        throw new OperatingError(
          'CONTAINER_NOT_RUNNING',
          `the container ${context.config.metadata.name} is not running`,
        );
      }
      const entry = { cluster: namespaces.identity, first, hasOtherUsers };
      if (command.user === undefined) return programForExec(context, command, entry);
      const config = withExecUser(
        command.hasFileRights ? withFileRights(context.config) : context.config,
        command.user,
        {
          accounts: readAccounts(context, first),
          hasOtherUsers,
        },
      );
      if (hasOtherUsers) checkIds(config, options);
      return programForExec({ ...context, config }, command, entry);
    },
    resized: writeCgroupFiles,
    cgroupOf: ({ id, sandboxId }, pod) =>
      namespaces.cgroup.length > 0
        ? containerCgroup(childCgroup(namespaces.cgroup, sandboxId), id, pod?.config)
        : undefined,
    initOf,
    enterUser: enterUser(namespaces.identity.pid),
    signal: signalSandboxed,
  };
}

/** Sends a signal to the main process of a container in the sandbox. */
function signalSandboxed(leader: ProcessIdentity, signal: NodeJS.Signals | number, pod: SandboxRecord): void {
  // As in containerd, only the container's init process gets the signal. When it exits, the kernel kills the
  // container's other processes. The wrapper processes that wait for its exit code exit only after that.
  const first = initOf(leader, pod);
  if (first !== undefined) sendSignal(first, signal);
  else if (signal === 'SIGKILL') signalGroup(leader, signal);
}

/**
 * Returns the PID of the container's first process. With `hostPID`, the container has no PID namespace of its own to
 * search. The process is then found as the only child of `leader`, the wrapper process that waits for it to exit.
 */
function initOf(leader: ProcessIdentity, pod: SandboxRecord): number | undefined {
  return hasHostPid(pod.config) ? listChildProcesses(leader.pid)[0] : initOfNamespace(leader);
}

/**
 * Returns the functions that create and remove each namespace that the pod's containers share, other than the network
 * namespace.
 */
function sharedBy(config: PodSandboxConfig) {
  return [
    ...(sharesProcesses(config) ? [{ open: openPodProcesses, close: closePodProcesses }] : []),
    ...(sharesIpc(config) ? [{ open: openPodIpc, close: closePodIpc }] : []),
  ];
}
