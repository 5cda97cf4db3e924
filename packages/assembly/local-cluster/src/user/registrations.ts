/**
 * Manages what a local cluster registers outside its state directory: a link in the user's cluster list, kubeconfig
 * entries, and a user service. `registrations.json` records these registrations, so that they are updated when the
 * directory is moved, stay with the original when it is copied, and are removed by `flotilla destroy`.
 */
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { endAll } from '@flotilla/base';
import { loadKubeconfig } from '@flotilla/base/kubeconfig';
import { anyText, dictionary, openRecord, optional } from '@flotilla/base/schema';
import { type StateDirectory, certificateFiles, adminKubeconfig } from '@flotilla/cluster';
import type { Document } from 'yaml';
import { kubeconfigContextName, kubeconfigNames } from '../state/context-name.ts';
import { readRecord, writeRecord } from '../state/records.ts';
import { addToList, removeFromList } from './cluster-list.ts';
import { forgetOutsideProjects } from './outside-projects.ts';
import { editKubeconfig, findEntry, removeEntries, renameEntries, setEntry } from './kubeconfig-file.ts';
import { type ServiceSpec, type UserService, installedFor, userService } from './user-service.ts';

interface Registrations {
  /**
   * Maps the path of each kubeconfig that the cluster was merged into to the name of the cluster's context in that
   * file.
   */
  readonly kubeconfigs: Readonly<Record<string, string>>;
  readonly service?: string | undefined;
}

const schema = openRecord<Registrations>({ kubeconfigs: dictionary(anyText), service: optional(anyText) });

const read = (state: StateDirectory): Registrations => readRecord(state.registrations, schema) ?? { kubeconfigs: {} };

function recordKubeconfig(state: StateDirectory, file: string, context: string | undefined): void {
  const record = read(state);
  writeRecord(state.registrations, { ...record, kubeconfigs: { ...record.kubeconfigs, [file]: context } });
}

/**
 * Adds the cluster's entries to a kubeconfig, and makes its context the current one unless `keepsContext` is set.
 * @returns the name of the previously current context
 * @throws OperatingError `INVALID_KUBECONFIG` if the file is not a valid kubeconfig, or `FILE_LOCKED` if its lock
 *   cannot be acquired
 */
export async function mergeKubeconfig(
  state: StateDirectory,
  { file, keepsContext }: { readonly file: string; readonly keepsContext: boolean },
): Promise<string | undefined> {
  const { server } = await loadKubeconfig(adminKubeconfig(state));
  const { contextName, clusterName, user } = kubeconfigNames(kubeconfigContextName(state));
  const previous = await editKubeconfig(file, (document) => {
    adoptEntries(document, state, file);
    const current = document.get('current-context');
    setCredentials(document, state, server);
    setEntry(document, 'context', contextName, { cluster: clusterName, user });
    if (!keepsContext) document.set('current-context', contextName);
    return typeof current === 'string' && current !== '' ? current : undefined;
  });
  recordKubeconfig(state, file, contextName);
  return previous;
}

/**
 * Sets the cluster and user entries of a kubeconfig. The entries refer to the certificates and the key by path, so they
 * remain valid when the certificates are renewed.
 */
function setCredentials(document: Document, state: StateDirectory, server: string): void {
  const { clusterName, user } = kubeconfigNames(kubeconfigContextName(state));
  const [authority, admin] = [certificateFiles(state.pki, 'ca'), certificateFiles(state.pki, 'admin')];
  setEntry(document, 'cluster', clusterName, { server, 'certificate-authority': authority.certificate });
  setEntry(document, 'user', user, { 'client-certificate': admin.certificate, 'client-key': admin.key });
}

/**
 * Renames the cluster's kubeconfig entries if they still have the names from before the cluster or its project was
 * moved.
 * @returns true if the kubeconfig contains entries for this cluster
 */
function adoptEntries(document: Document, state: StateDirectory, file: string): boolean {
  const clusterOf = (context: string) => findEntry(document, 'cluster', kubeconfigNames(context).clusterName);
  const to = kubeconfigContextName(state);
  if (clusterOf(to)) return true;
  const from = read(state).kubeconfigs[file] ?? to;
  const authority = clusterOf(from)?.getIn(['cluster', 'certificate-authority']);
  // kubectl rewrites paths inside the kubeconfig's directory as relative paths, so the path must be resolved.
  const path = typeof authority === 'string' ? resolve(dirname(file), authority) : undefined;
  // If the kubeconfig entry refers to an existing CA file in another directory, this cluster is a copy and the entry
  // belongs to the original.
  if (path === undefined || (existsSync(path) && dirname(path) !== state.pki)) return false;
  renameEntries(document, { from, to });
  return true;
}

const mergedFiles = (state: StateDirectory): readonly string[] =>
  Object.keys(read(state).kubeconfigs).filter((file) => existsSync(file));

export const clusterUserService = (state: StateDirectory): UserService => userService(kubeconfigContextName(state));

/**
 * Returns the outdated user service that was installed before the cluster or its project was moved, or undefined if
 * there is none.
 */
function formerService(state: StateDirectory): UserService | undefined {
  const { service } = read(state);
  if (service === undefined) return undefined;
  const root = installedFor(userService(service));
  if (root === undefined) return undefined;
  const isOutdated = root === state.root ? service !== kubeconfigContextName(state) : !existsSync(root);
  return isOutdated ? userService(service) : undefined;
}

export async function installService(spec: ServiceSpec): Promise<void> {
  const { state } = spec;
  await clusterUserService(state).install(spec);
  await formerService(state)?.uninstall();
  writeRecord(state.registrations, { ...read(state), service: kubeconfigContextName(state) });
}

/**
 * Stops and uninstalls the cluster's user service.
 * @returns true if a service was installed
 */
export async function uninstallService(state: StateDirectory): Promise<boolean> {
  const service = formerService(state) ?? clusterUserService(state);
  if (!existsSync(service.file)) return false;
  // The service is stopped first, because a failing service would keep being restarted. Errors are ignored, because
  // there is nothing to stop if no service manager is running.
  await Promise.allSettled([service.stop()]);
  await service.uninstall();
  return true;
}

/**
 * Updates the cluster list, the kubeconfig entries and the user service. Called at every start, because the cluster's
 * path or port may have changed. All steps run even if one fails.
 * @throws the first error, if any step failed
 */
export async function refreshRegistrations(service: ServiceSpec): Promise<void> {
  const { state } = service;
  const refresh = async (file: string): Promise<void> => {
    const { server } = await loadKubeconfig(adminKubeconfig(state));
    const context = await editKubeconfig(file, (document) => {
      if (!adoptEntries(document, state, file)) return undefined;
      setCredentials(document, state, server);
      return kubeconfigContextName(state);
    });
    recordKubeconfig(state, file, context);
  };
  await endAll([
    () => addToList(state),
    ...mergedFiles(state).map((file) => () => refresh(file)),
    () => formerService(state) && installService(service),
  ]);
}

/**
 * Removes the cluster's user service, its kubeconfig entries, its link in the cluster list and the records of its
 * Compose projects. All steps run even if one fails.
 * @throws the first error, if any step failed
 */
export async function removeRegistrations(state: StateDirectory): Promise<void> {
  const remove = (file: string): Promise<void> =>
    editKubeconfig(file, (document) => {
      if (adoptEntries(document, state, file)) removeEntries(document, kubeconfigContextName(state));
    });
  await endAll([
    async () => void (await uninstallService(state)),
    ...mergedFiles(state).map((file) => () => remove(file)),
    () => removeFromList(state),
    () => forgetOutsideProjects({ kubeconfig: state.kubeconfig }),
  ]);
}
