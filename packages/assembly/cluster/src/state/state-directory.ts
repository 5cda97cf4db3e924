/**
 * The directory with the files that a cluster must find again: one in the user's state directory (`state-home.ts`)
 * or in `--state-dir`, or `/var/lib/flotilla/` on a machine.
 *
 *   kubeconfig           the admin's credential, mode 0600
 *   etcdctl.env          variables with which `etcdctl` reaches the store
 *   pki/                 the CA, a certificate and key for each component, and the keys of ServiceAccount tokens
 *   pki/store/           the CA of the store, and the certificates of its members and clients, if they use TLS
 *   kubeconfigs/<id>     the components' credentials
 *   brain/<member>/      the data of a member
 *   nodes/<node>/        a kubelet's root directory
 *   volumes/<volume>/    the data of a local PersistentVolume
 *   shared-images/       a server's copy of the images that administrators loaded
 *   logs/<process>.log   the output of a daemon
 *   drawn.json           ports that were drawn for `ports: auto`
 *   ranges.json          the address ranges of the last start
 *   first-ports.json     the peer ports with which the members began
 *   first-name           the name with which the cluster began
 *   origin               tells this directory from a copy of it
 *   egress.json          the API servers' EgressSelectorConfiguration, with the sandbox runtime
 *   egress.sock          the socket that they use for this
 *   resolv.conf          the name servers of pods
 *   registries.sock      the socket through which kubelets reach image registries
 *   registry-port        the port of the add-on `registry`
 *   kept-world.json      the processes that hold the cluster namespaces, with `nodes.keepPods`
 *   node-copy/node       a copy of the Node.js that runs a local cluster, once that was uninstalled
 *   running.json         the supervisor and its processes, while they run
 *   up.json              the flags of the last `flotilla up`
 *   registrations.json   the user's kubeconfigs and service that name this cluster
 *   members.json         the names of a local cluster's members
 *   nodes.json           the nodes that `flotilla node` has added, stopped or removed; `removed-nodes` in older versions
 *   machine.json         a machine's role, name and address, and the format version of this directory
 *   accepted-config/     a copy of the last valid /etc/flotilla/config.yaml, and of the files that it names
 *   addresses.json       the other addresses that a machine has had, none of which may become its own
 *   api-servers.json     the API servers that a machine knows
 *   generation           the newest generation of the cluster that a machine has seen, once it was restored
 *   snapshots/           a server's snapshots of the store
 *   restore.json         how far `flotilla restore --repository` has come
 */
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf, writeFileAtomically } from '@flotilla/base';
import { checkOwnDirectory } from './ownership.ts';

export interface StateDirectory {
  readonly root: string;
  readonly kubeconfig: string;
  readonly etcdctl: string;
  readonly pki: string;
  readonly storePki: string;
  readonly serviceAccountKeys: KeyPairFiles;
  readonly drawn: string;
  readonly ranges: string;
  readonly firstPeerPorts: string;
  readonly firstName: string;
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
  readonly members: string;
  readonly nodeChanges: string;
  readonly removedNodes: string;
  readonly logs: string;
  readonly volumes: string;
  readonly sharedImages: string;
  brain(member: string): string;
  node(name: string): string;
  log(process: string): string;
  /** The kubeconfig of a component's credential. */
  kubeconfigOf(credential: string): string;
}

export interface KeyPairFiles {
  readonly privateKey: string;
  readonly publicKey: string;
}

/** The directory that marks the top of a project, and holds its pointer. */
export const projectMarker = '.flotilla';
export const defaultMachineState = '/var/lib/flotilla';
/** Exists from the first start of a machine's node until `leave` or a reboot. Unlike the machine's record, every user can see it. */
export const machineRunDirectory = '/run/flotilla';

/** @param base the parent of all clusters' state directories */
export function stateDirectory(cluster: string, base: string): StateDirectory {
  return stateDirectoryAt(resolve(base, cluster));
}

/** @param root an absolute path */
export function stateDirectoryAt(root: string): StateDirectory {
  return {
    root,
    kubeconfig: join(root, 'kubeconfig'),
    etcdctl: join(root, 'etcdctl.env'),
    pki: join(root, 'pki'),
    storePki: join(root, 'pki', 'store'),
    serviceAccountKeys: { privateKey: join(root, 'pki', 'sa.key'), publicKey: join(root, 'pki', 'sa.pub') },
    drawn: join(root, 'drawn.json'),
    ranges: join(root, 'ranges.json'),
    firstPeerPorts: join(root, 'first-ports.json'),
    firstName: join(root, 'first-name'),
    origin: join(root, 'origin'),
    egress: join(root, 'egress.json'),
    egressSocket: join(root, 'egress.sock'),
    resolver: join(root, 'resolv.conf'),
    registriesSocket: join(root, 'registries.sock'),
    registryPort: join(root, 'registry-port'),
    keptNamespaces: join(root, 'kept-world.json'),
    nodeCopy: join(root, 'node-copy', 'node'),
    running: join(root, 'running.json'),
    machine: join(root, 'machine.json'),
    acceptedConfig: join(root, 'accepted-config'),
    addresses: join(root, 'addresses.json'),
    apiServers: join(root, 'api-servers.json'),
    generation: join(root, 'generation'),
    snapshots: join(root, 'snapshots'),
    restoreProgress: join(root, 'restore.json'),
    lastStart: join(root, 'up.json'),
    registrations: join(root, 'registrations.json'),
    members: join(root, 'members.json'),
    nodeChanges: join(root, 'nodes.json'),
    removedNodes: join(root, 'removed-nodes'),
    logs: join(root, 'logs'),
    volumes: join(root, 'volumes'),
    sharedImages: join(root, 'shared-images'),
    brain: (member) => join(root, 'brain', member),
    node: (name) => join(root, 'nodes', name),
    log: (process) => join(root, 'logs', `${process}.log`),
    kubeconfigOf: (credential) => join(root, 'kubeconfigs', credential),
  };
}

/** Whether `up` has prepared the directory. Its user may have deleted the logs since. */
export function isLocalCluster({ storePki, logs, lastStart, machine }: StateDirectory): boolean {
  return existsSync(storePki) && (existsSync(logs) || existsSync(lastStart)) && !existsSync(machine);
}

const credentialDirectories = ({ root, pki, storePki }: StateDirectory) => [pki, storePki, join(root, 'kubeconfigs')];

/** Creates the directories that must exist before anything starts. Only the owner may enter them. */
export function makeStateDirectory(state: StateDirectory): void {
  for (const directory of [state.root, ...credentialDirectories(state), state.logs]) makeDirectory(directory);
}

/**
 * Creates a state directory that outlives the cluster, or checks that the existing one can be trusted.
 * @throws OperatingError `STATE_UNUSABLE`, `STATE_NOT_OURS`
 */
export function prepareStateDirectory(state: StateDirectory): void {
  const { root } = state;
  try {
    makeStateDirectory(state);
    // The directory holds keys, and may be inside a repository.
    const ignored = join(root, '.gitignore');
    if (!existsSync(ignored)) writeFileSync(ignored, '*\n', { flag: 'wx' });
  } catch (error) {
    const text = `the state can't be kept in ${root} (${errorMessageOf(error)}): choose another --state-dir`;
    throw new OperatingError('STATE_UNUSABLE', text, { cause: error });
  }
  checkOwnDirectory(root, credentialDirectories(state));
}

/**
 * Creates a directory and its parents with mode 0700. Node's own `recursive` loops forever where a file system refuses a
 * new directory with ENOENT, as /proc does.
 */
export function makeDirectory(path: string): void {
  const parent = dirname(path);
  if (parent !== path && !existsSync(parent)) makeDirectory(parent);
  try {
    mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    if (errorCodeOf(error) !== 'EEXIST') throw error;
  }
}

interface ReplaceOptions {
  /** Default: 0o600. */
  readonly mode?: number;
  /** For a file that the next start can't recreate: a power loss does not leave it empty. Default: false. */
  readonly flush?: boolean;
}

/** Calls `writeFileAtomically` unless the file already has this content and mode, so that a restart needs no free disk space. */
export function replaceFile(file: string, content: string, { mode = 0o600, flush = false }: ReplaceOptions = {}): void {
  const hasMode = ((statSync(file, { throwIfNoEntry: false })?.mode ?? 0) & 0o777) === mode;
  if (hasMode && readFileSync(file, 'utf8') === content) return;
  writeFileAtomically(file, content, { mode, flush });
}
