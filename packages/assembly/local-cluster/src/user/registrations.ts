/**
 * What a local cluster has outside its state directory: its place in the user's list, entries in kubeconfigs, and a
 * service. `registrations.json` records them, so that they follow a directory that was moved, stay with the original
 * of a copy, and go with `destroy`.
 */
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { endAll } from '@flotilla/base';
import { loadKubeconfig } from '@flotilla/base/kubeconfig';
import { anyText, dictionary, openRecord, optional } from '@flotilla/base/schema';
import { type StateDirectory, certificateFiles } from '@flotilla/cluster';
import type { Document } from 'yaml';
import { kubeconfigContextName, kubeconfigNames } from '../state/context-name.ts';
import { readRecord, writeRecord } from '../state/records.ts';
import { addToList, removeFromList } from './cluster-list.ts';
import { editKubeconfig, findEntry, removeEntries, renameEntries, setEntry } from './kubeconfig-file.ts';
import { type ServiceSpec, type UserService, installedFor, userService } from './user-service.ts';

interface Registrations {
  /** Path of a kubeconfig → the name of the context in it. */
  readonly kubeconfigs: Readonly<Record<string, string>>;
  readonly service?: string | undefined;
}

const schema = openRecord<Registrations>({ kubeconfigs: dictionary(anyText), service: optional(anyText, undefined) });

const read = (state: StateDirectory): Registrations => readRecord(state.registrations, schema) ?? { kubeconfigs: {} };

function recordKubeconfig(state: StateDirectory, file: string, context: string | undefined): void {
  const record = read(state);
  writeRecord(state.registrations, { ...record, kubeconfigs: { ...record.kubeconfigs, [file]: context } });
}

/** @returns the context that was current before. @throws OperatingError `INVALID_KUBECONFIG`, `FILE_LOCKED` */
export async function mergeKubeconfig(
  state: StateDirectory,
  { file, keepsContext }: { readonly file: string; readonly keepsContext: boolean },
): Promise<string | undefined> {
  const { server } = await loadKubeconfig(state.kubeconfig);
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

/** The entries name the files of certificates and key, so they stay valid when those are renewed. */
function setCredentials(document: Document, state: StateDirectory, server: string): void {
  const { clusterName, user } = kubeconfigNames(kubeconfigContextName(state));
  const [authority, admin] = [certificateFiles(state.pki, 'ca'), certificateFiles(state.pki, 'admin')];
  setEntry(document, 'cluster', clusterName, { server, 'certificate-authority': authority.certificate });
  setEntry(document, 'user', user, { 'client-certificate': admin.certificate, 'client-key': admin.key });
}

/** Renames the entries that the cluster had before it or its project was moved. @returns whether the file has entries of the cluster */
function adoptEntries(document: Document, state: StateDirectory, file: string): boolean {
  const clusterOf = (context: string) => findEntry(document, 'cluster', kubeconfigNames(context).clusterName);
  const to = kubeconfigContextName(state);
  if (clusterOf(to)) return true;
  const from = read(state).kubeconfigs[file] ?? to;
  const authority = clusterOf(from)?.getIn(['cluster', 'certificate-authority']);
  // kubectl makes paths below the file's directory relative.
  const path = typeof authority === 'string' ? resolve(dirname(file), authority) : undefined;
  // Any other file that exists belongs to the original of a copy.
  if (path === undefined || (existsSync(path) && dirname(path) !== state.pki)) return false;
  renameEntries(document, { from, to });
  return true;
}

const mergedFiles = (state: StateDirectory): readonly string[] =>
  Object.keys(read(state).kubeconfigs).filter((file) => existsSync(file));

export const clusterUserService = (state: StateDirectory): UserService => userService(kubeconfigContextName(state));

/** The service that the cluster had before it or its project was moved. */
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

/** @returns whether the cluster had a service */
export async function uninstallService(state: StateDirectory): Promise<boolean> {
  const service = formerService(state) ?? clusterUserService(state);
  if (!existsSync(service.file)) return false;
  // One that keeps failing would be restarted. Without a service manager there is nothing to stop.
  await Promise.allSettled([service.stop()]);
  await service.uninstall();
  return true;
}

/** Called at each start, when the cluster may have another path or port. Tries all steps. @throws the first failure */
export async function refreshRegistrations(service: ServiceSpec): Promise<void> {
  const { state } = service;
  const refresh = async (file: string): Promise<void> => {
    const { server } = await loadKubeconfig(state.kubeconfig);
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

/** Tries all steps. @throws the first failure */
export async function removeRegistrations(state: StateDirectory): Promise<void> {
  const remove = (file: string): Promise<void> =>
    editKubeconfig(file, (document) => {
      if (adoptEntries(document, state, file)) removeEntries(document, kubeconfigContextName(state));
    });
  await endAll([
    async () => void (await uninstallService(state)),
    ...mergedFiles(state).map((file) => () => remove(file)),
    () => removeFromList(state),
  ]);
}
