/**
 * The directory with the files that a cluster must find again: `.flotilla/<name>/`.
 *
 *   kubeconfig           the admin's credential, mode 0600
 *   etcdctl.env          variables with which `etcdctl` reaches the store
 *   pki/                 the CA, a certificate and key for each component, and the keys of service accounts' tokens
 *   pki/store/           the CA of the store, and the certificates of its members and clients, if they use TLS
 *   kubeconfigs/<id>     the components' credentials
 *   brain/<member>/      the data of a member
 *   nodes/<node>/        the work of a kubelet
 *   volumes/<volume>/    the data of a claim
 *   logs/<process>.log   what a process wrote
 *   drawn.json           ports that were drawn for `ports: auto`
 *   egress.json          how API servers reach kubelets, when pods have networks of their own
 *   egress.sock          the socket that they use for this
 *   resolv.conf          the name servers of pods
 *   registries.sock      the socket through which those kubelets reach image registries
 *   kept-world.json      the processes that hold pods with networks of their own, with `nodes.keepPods`
 *   running.json         the supervisor and its processes, while they run
 */
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { OperatingError, codeOf, messageOf } from '@flotilla/base';
import { checkOwnDirectory } from './own-directory.ts';

export interface StateDirectory {
  readonly root: string;
  readonly kubeconfig: string;
  readonly etcdctl: string;
  readonly pki: string;
  readonly storePki: string;
  readonly drawn: string;
  readonly egress: string;
  readonly egressSocket: string;
  readonly resolver: string;
  readonly registriesSocket: string;
  readonly keptWorld: string;
  readonly running: string;
  readonly volumes: string;
  brain(member: string): string;
  node(name: string): string;
  log(process: string): string;
  /** The kubeconfig of a component's credential. */
  kubeconfigOf(credential: string): string;
}

export const defaultStateBase = '.flotilla';

/** @param base the directory of all clusters' states */
export function stateDirectory(cluster: string, base = defaultStateBase): StateDirectory {
  const root = resolve(base, cluster);
  return {
    root,
    kubeconfig: join(root, 'kubeconfig'),
    etcdctl: join(root, 'etcdctl.env'),
    pki: join(root, 'pki'),
    storePki: join(root, 'pki', 'store'),
    drawn: join(root, 'drawn.json'),
    egress: join(root, 'egress.json'),
    egressSocket: join(root, 'egress.sock'),
    resolver: join(root, 'resolv.conf'),
    registriesSocket: join(root, 'registries.sock'),
    keptWorld: join(root, 'kept-world.json'),
    running: join(root, 'running.json'),
    volumes: join(root, 'volumes'),
    brain: (member) => join(root, 'brain', member),
    node: (name) => join(root, 'nodes', name),
    log: (process) => join(root, 'logs', `${process}.log`),
    kubeconfigOf: (credential) => join(root, 'kubeconfigs', credential),
  };
}

/**
 * Makes the directories that must be there before anything starts; only the owner may look inside.
 * @throws OperatingError `STATE_UNUSABLE`, `STATE_NOT_OURS`
 */
export function prepareStateDirectory(state: StateDirectory): void {
  const { root, pki, storePki } = state;
  const trusted = [pki, storePki, join(root, 'kubeconfigs')];
  try {
    for (const directory of [root, ...trusted, join(root, 'logs')]) makeDirectory(directory);
    // The directory often lies in a project, and holds keys.
    const ignored = join(root, '.gitignore');
    if (!existsSync(ignored)) writeFileSync(ignored, '*\n', { flag: 'wx' });
  } catch (error) {
    const text = `the state can't be kept in ${root} (${messageOf(error)}): choose another --state-dir`;
    throw new OperatingError('STATE_UNUSABLE', text, { cause: error });
  }
  checkOwnDirectory(root, trusted);
}

/** Node's own `recursive` tries for ever where a file system refuses a new directory with ENOENT, as /proc does. */
function makeDirectory(path: string): void {
  const parent = dirname(path);
  if (parent !== path && !existsSync(parent)) makeDirectory(parent);
  try {
    mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    if (codeOf(error) !== 'EEXIST') throw error;
  }
}

/** Replaces a file in one step: a reader sees the old or the new content, never a part. */
export function replaceFile(file: string, content: string, mode = 0o600): void {
  const temporary = `${file}.${process.pid}.new`;
  writeFileSync(temporary, content, { mode });
  renameSync(temporary, file);
}

/** Like `replaceFile`, for a file that the next start can't make anew: a power loss does not leave it empty. */
export function replaceFileDurably(file: string, content: string): void {
  const temporary = `${file}.${process.pid}.new`;
  writeFileSync(temporary, content, { mode: 0o600, flush: true });
  renameSync(temporary, file);
}
