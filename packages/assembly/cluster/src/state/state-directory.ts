/**
 * Defines the layout of a state directory, which holds the files that a cluster keeps between runs. For a local cluster
 * it is a subdirectory of the user's state directory (`state-home.ts`) or of `--state-dir`. On a machine it is
 * `/var/lib/flotilla/`.
 *
 *   format               the format version of everything in this directory
 *   kubeconfig           the administrator's credential for `$KUBECONFIG`, which other tools may edit, mode 0600
 *   private-kubeconfig   the same credential, for Flotilla's own use
 *   etcdctl.env          environment variables with which `etcdctl` connects to the store
 *   pki/                 the CA, a certificate and key for each component, and the keys of ServiceAccount tokens
 *   pki/store/           the CA of the store, and the certificates of its members and clients, if they use TLS
 *   kubeconfigs/<id>     the components' credentials
 *   store/<member>/      the data of a store member
 *   founded/<member>     records that a store member has had data, so that it never founds the store again
 *   nodes/<node>/        a kubelet's root directory
 *   volumes/<volume>/    the data of a local PersistentVolume
 *   shared-images/       a server's copy of the images that administrators loaded
 *   logs/<process>.log   the output of a daemon
 *   drawn.json           the ports that were chosen for `ports: auto`
 *   ranges.json          the CIDRs used at the last start
 *   first-ports.json     the peer ports that the store members had at their first start
 *   first-name           the cluster's original name
 *   origin               distinguishes this directory from a copy of it
 *   egress.json          the API servers' EgressSelectorConfiguration; it also shows that the cluster has had the sandbox
 *   egress.sock          the proxy socket that egress.json points to
 *   resolv.conf          the name servers of pods
 *   registries.sock      the socket through which kubelets reach image registries
 *   registry-port        the port of the `registry` add-on
 *   kept-world.json      the processes that keep the cluster namespaces alive, with `nodes.keepPods`
 *   node-copy/node       a copy of the Node.js binary that runs a local cluster, made if the original is uninstalled
 *   running.json         the supervisor and its processes, while they run
 *   up.json              the flags of the last `flotilla up`
 *   registrations.json   the user's kubeconfigs and the user service that refer to this cluster
 *   compose-projects/    the Compose projects that have containers or volumes in a local cluster
 *   members.json         the names of a local cluster's store members
 *   nodes.json           the nodes that `flotilla node` has added, stopped or removed
 *   machine.json         a machine's role, name and address
 *   accepted-config/     a copy of the last valid /etc/flotilla/config.yaml, and of the files that it names
 *   addresses.json       the other addresses that a machine has had, none of which may become its node address
 *   api-servers.json     the API servers known to a machine
 *   generation           the newest cluster generation that a machine has seen, if the cluster has been restored
 *   snapshots/           a server's snapshots of the store
 *   restore.json         the progress of `flotilla restore --repository`
 */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { OperatingError, errorMessageOf, tolerate } from '@flotilla/base';
import { checkStateFormat, developmentStore, stateFormat, hasFormat0 } from './format.ts';
import { checkOwnDirectory } from './ownership.ts';
import { replaceFile } from '@flotilla/base/atomic-file';
import { serverStateFiles } from '@flotilla/api-client/daemon';

export interface StateDirectory {
  readonly root: string;
  readonly format: string;
  readonly kubeconfig: string;
  readonly privateKubeconfig: string;
  readonly etcdctl: string;
  readonly pki: string;
  readonly storePki: string;
  readonly serviceAccountKeys: KeyPairFiles;
  readonly drawn: string;
  readonly ranges: string;
  readonly firstPeerPorts: string;
  readonly firstName: string;
  readonly projectPaths: string;
  readonly origin: string;
  readonly egress: string;
  readonly egressSocket: string;
  readonly resolver: string;
  readonly registriesSocket: string;
  readonly registryPort: string;
  readonly keptNamespaces: string;
  readonly nodeCopy: string;
  readonly running: string;
  readonly machine: string;
  readonly acceptedConfig: string;
  readonly addresses: string;
  readonly apiServers: string;
  readonly generation: string;
  readonly snapshots: string;
  readonly restoreProgress: string;
  readonly lastStart: string;
  readonly registrations: string;
  readonly composeProjects: string;
  readonly members: string;
  readonly nodeChanges: string;
  readonly logs: string;
  readonly volumes: string;
  readonly sharedImages: string;
  store(member: string): string;
  founded(member: string): string;
  node(name: string): string;
  log(process: string): string;
  /** Returns the path of the kubeconfig for a component's credential. */
  kubeconfigOf(credential: string): string;
}

export interface KeyPairFiles {
  readonly privateKey: string;
  readonly publicKey: string;
}

/**
 * The name of the directory that marks a project's root. It contains the file `project-id`, which links the project to
 * its state directory.
 */
export const projectMarker = '.flotilla';
export const defaultMachineState = '/var/lib/flotilla';
/**
 * A directory that exists from the first start of a machine's node until `leave` or a reboot. Unlike `machine.json`, it
 * is visible to every user.
 */
export const machineRunDirectory = '/run/flotilla';

/**
 * Returns the paths in the state directory of the named cluster.
 * @param base the parent of all clusters' state directories
 */
export function stateDirectory(cluster: string, base: string): StateDirectory {
  return stateDirectoryAt(resolve(base, cluster));
}

/** Returns the paths in the state directory at `root`, which must be an absolute path. */
export function stateDirectoryAt(root: string): StateDirectory {
  return {
    root,
    format: join(root, 'format'),
    kubeconfig: join(root, 'kubeconfig'),
    privateKubeconfig: join(root, 'private-kubeconfig'),
    etcdctl: join(root, 'etcdctl.env'),
    pki: join(root, 'pki'),
    storePki: join(root, serverStateFiles.storePki),
    serviceAccountKeys: { privateKey: join(root, 'pki', 'sa.key'), publicKey: join(root, 'pki', 'sa.pub') },
    drawn: join(root, 'drawn.json'),
    ranges: join(root, 'ranges.json'),
    firstPeerPorts: join(root, 'first-ports.json'),
    firstName: join(root, 'first-name'),
    projectPaths: join(root, 'project-paths.json'),
    origin: join(root, 'origin'),
    egress: join(root, 'egress.json'),
    egressSocket: join(root, 'egress.sock'),
    resolver: join(root, 'resolv.conf'),
    registriesSocket: join(root, 'registries.sock'),
    registryPort: join(root, 'registry-port'),
    keptNamespaces: join(root, 'kept-world.json'),
    nodeCopy: join(root, 'node-copy', 'node'),
    running: join(root, 'running.json'),
    machine: join(root, serverStateFiles.machine),
    acceptedConfig: join(root, 'accepted-config'),
    addresses: join(root, 'addresses.json'),
    apiServers: join(root, serverStateFiles.apiServers),
    generation: join(root, 'generation'),
    snapshots: join(root, 'snapshots'),
    restoreProgress: join(root, 'restore.json'),
    lastStart: join(root, 'up.json'),
    registrations: join(root, 'registrations.json'),
    composeProjects: join(root, 'compose-projects'),
    members: join(root, 'members.json'),
    nodeChanges: join(root, 'nodes.json'),
    logs: join(root, 'logs'),
    volumes: join(root, 'volumes'),
    sharedImages: join(root, 'shared-images'),
    store: (member) => join(root, 'store', member),
    founded: (member) => join(root, 'founded', member),
    node: (name) => join(root, 'nodes', name),
    log: (process) => join(root, 'logs', `${process}.log`),
    kubeconfigOf: (credential) => join(root, 'kubeconfigs', credential),
  };
}

/**
 * Returns true if the state directory was created by `flotilla up`. This also works if the user has deleted the logs.
 */
export function isLocalCluster(state: StateDirectory): boolean {
  const { pki, storePki, logs, lastStart, machine } = state;
  const hasStore = existsSync(storePki) || (existsSync(pki) && existsSync(developmentStore(state)));
  return hasStore && (existsSync(logs) || existsSync(lastStart)) && !existsSync(machine);
}

const credentialDirectories = ({ root, pki, storePki }: StateDirectory) => [pki, storePki, join(root, 'kubeconfigs')];

/** Records the format, and creates the directories that must exist before anything starts. Only the owner may enter them. */
export function makeStateDirectory(state: StateDirectory, { flush } = { flush: false }): void {
  makeDirectory(state.root);
  // The format comes first, so that an interrupted first start is not taken for the state of a development build.
  if (!existsSync(state.format) && !hasFormat0(state)) replaceFile(state.format, `${stateFormat}\n`, { flush });
  for (const directory of [...credentialDirectories(state), state.logs]) makeDirectory(directory);
}

/**
 * Creates a persistent state directory, or checks that the existing one can be trusted.
 * @throws OperatingError `STATE_UNUSABLE` if it cannot be created, `STATE_NOT_OURS` if other users own it or can
 *   access it, or an error of `checkStateFormat`
 */
export function prepareStateDirectory(state: StateDirectory): void {
  const { root } = state;
  // The start that follows migrates an earlier format.
  if (!hasFormat0(state)) checkStateFormat(state);
  try {
    makeStateDirectory(state, { flush: true });
    // Add a .gitignore, because the directory contains keys and may be inside a Git repository.
    const ignored = join(root, '.gitignore');
    if (!existsSync(ignored)) writeFileSync(ignored, '*\n', { flag: 'wx' });
  } catch (error) {
    const text = `the state can't be kept in ${root} (${errorMessageOf(error)}): choose another --state-dir`;
    throw new OperatingError('STATE_UNUSABLE', text, { cause: error });
  }
  checkOwnDirectory(root, credentialDirectories(state));
}

/**
 * Creates a directory and its parents with mode 0700. Node's `recursive` option is not used, because it loops forever
 * if a file system fails `mkdir` with ENOENT, as /proc does.
 */
export function makeDirectory(path: string): void {
  const parent = dirname(path);
  if (parent !== path && !existsSync(parent)) makeDirectory(parent);
  tolerate(['EEXIST'], () => mkdirSync(path, { mode: 0o700 }));
}

/** Returns true if a store member has had data in this state directory, and now has none. */
export function hasMemberLostData(state: StateDirectory, member: string): boolean {
  return existsSync(state.founded(member)) && !existsSync(join(state.store(member), 'witness'));
}
