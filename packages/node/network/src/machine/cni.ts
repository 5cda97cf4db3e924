/**
 * Runs the host's CNI plugins (specification 0.3 to 1.0). A file for each pod caches the configuration and the result
 * of ADD, so that DEL receives both even after a kubelet restart. Host ports are not passed to the plugins, because the
 * Service proxy implements them.
 */
import { existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { type Logger, OperatingError, endAfter, ipFamilyOf, isRecord, errorMessageOf } from '@flotilla/base';
import { readTextFile } from '@flotilla/base/text-file';
import type { PodSandboxMetadata } from '@flotilla/cri';
import { readJson, writeJson } from '@flotilla/linux';
import { runTool } from './run-tool.ts';

export interface CniSettings {
  readonly configDirectory: string;
  readonly pluginDirectories: readonly string[];
}

interface CniPod {
  readonly id: string;
  readonly metadata: PodSandboxMetadata;
  /** Path of the pod's network namespace. */
  readonly namespacePath: string;
}

export interface Cni {
  /**
   * Attaches a pod to the network by running ADD for each plugin.
   * @returns the pod's IPs, IPv4 first
   * @throws OperatingError `NETWORK_SETUP_FAILED` if the configuration is invalid or a plugin fails
   */
  add(pod: CniPod): Promise<readonly [string, ...string[]]>;
  /**
   * Detaches a pod from the network by running DEL for each plugin. Idempotent.
   * @throws OperatingError `NETWORK_SETUP_FAILED` if a plugin fails
   */
  remove(id: string): Promise<void>;
}

interface Plugin {
  readonly type: string;
}

interface Network {
  readonly name: unknown;
  readonly cniVersion: unknown;
  readonly plugins: readonly Plugin[];
}

interface Attachment extends CniPod {
  readonly network: Network;
  /** The output of the last plugin that has run. */
  readonly result?: unknown;
}

/** The name of the CNI configuration file that the kubelet itself writes for containerd. */
export const ownCniFile = '10-flotilla.conflist';

/**
 * Returns the path of the first CNI configuration file in lexical order, which is the one that containerd uses.
 * Returns undefined if there is none, or if it is the file that the kubelet itself writes.
 */
export function cniConfigFile(directory: string): string | undefined {
  const names = existsSync(directory) ? readdirSync(directory).sort() : [];
  const name = names.find((one) => /\.(conf|conflist|json)$/.test(one));
  return name === undefined || name === ownCniFile ? undefined : join(directory, name);
}

interface CniOptions extends CniSettings {
  /** The directory in which each pod's CNI configuration and result are cached. */
  readonly directory: string;
  readonly logger: Logger;
}

/**
 * Creates the CNI client. It first releases the IPs of pods that died without a DEL, for example in a power failure.
 */
export async function openCni({ configDirectory, pluginDirectories, directory, logger }: CniOptions): Promise<Cni> {
  const read = (id: string): Attachment | undefined =>
    readJson(join(directory, id), (value): value is Attachment => isRecord(value) && isRecord(value['network']));

  const call = (command: 'ADD' | 'DEL', plugin: Plugin, attachment: Attachment): Promise<string> => {
    const { id, metadata, namespacePath, network, result } = attachment;
    const env = {
      CNI_COMMAND: command,
      CNI_CONTAINERID: id,
      CNI_NETNS: existsSync(namespacePath) ? namespacePath : '',
      CNI_IFNAME: 'eth0',
      CNI_PATH: pluginDirectories.join(delimiter),
      CNI_ARGS:
        `IgnoreUnknown=1;K8S_POD_NAMESPACE=${metadata.namespace};K8S_POD_NAME=${metadata.name};` +
        `K8S_POD_UID=${metadata.uid};K8S_POD_INFRA_CONTAINER_ID=${id}`,
    };
    const input = JSON.stringify({ ...plugin, name: network.name, cniVersion: network.cniVersion, prevResult: result });
    return runTool([programOf(plugin, pluginDirectories)], { input, env });
  };

  const remove = async (id: string): Promise<void> => {
    const attachment = read(id);
    if (!attachment) return;
    for (const plugin of attachment.network.plugins.toReversed()) await call('DEL', plugin, attachment);
    rmSync(join(directory, id), { force: true });
  };

  const add: Cni['add'] = async (pod) => {
    const network = readNetwork(configDirectory);
    // Check that all plugins exist before running any, because a chain with a missing plugin could not be rolled back.
    for (const plugin of network.plugins) programOf(plugin, pluginDirectories);
    writeJson(join(directory, pod.id), { ...pod, network });
    try {
      let result: unknown;
      for (const plugin of network.plugins) result = JSON.parse(await call('ADD', plugin, { ...pod, network, result }));
      writeJson(join(directory, pod.id), { ...pod, network, result });
      return addressesOf(result);
    } catch (error) {
      return await endAfter(error, [() => remove(pod.id)]);
    }
  };

  mkdirSync(directory, { recursive: true, mode: 0o700 });
  for (const id of readdirSync(directory).filter((one) => !existsSync(read(one)?.namespacePath ?? ''))) {
    await remove(id).catch((error: unknown) => {
      logger.warn('failed to release the IP of a terminated pod', { sandbox: id, reason: errorMessageOf(error) });
    });
  }
  return { add, remove };
}

function readNetwork(directory: string): Network {
  const file = cniConfigFile(directory);
  if (file === undefined) throw failure(`there is no CNI configuration in ${directory}`);
  try {
    const config: unknown = JSON.parse(readTextFile(file));
    if (!isRecord(config)) throw failure('it is not a JSON object');
    const plugins: readonly unknown[] = Array.isArray(config['plugins']) ? config['plugins'] : [config];
    if (!plugins.every(isPlugin)) throw failure('each plugin needs a "type"');
    return { name: config['name'], cniVersion: config['cniVersion'], plugins };
  } catch (error) {
    throw failure(`${file} is not a valid CNI configuration: ${errorMessageOf(error)}`);
  }
}

function isPlugin(value: unknown): value is Plugin {
  return isRecord(value) && typeof value['type'] === 'string';
}

function programOf({ type }: Plugin, directories: readonly string[]): string {
  if (type.includes('/')) throw failure(`the CNI plugin type "${type}" must be a file name, not a path`);
  const program = directories.map((directory) => join(directory, type)).find((path) => existsSync(path));
  if (program === undefined) throw failure(`the CNI plugin "${type}" is not in ${directories.join(', ')}`);
  return program;
}

function addressesOf(result: unknown): readonly [string, ...string[]] {
  const entries: readonly unknown[] = isRecord(result) && Array.isArray(result['ips']) ? result['ips'] : [];
  const all = entries.filter(isRecord).map((entry) => String(entry['address']).replace(/\/.*/, ''));
  const [first, ...others] = ['IPv4', 'IPv6'].flatMap((family) => all.find((one) => ipFamilyOf(one) === family) ?? []);
  if (first === undefined) throw failure('the CNI plugins assigned no IP to the pod');
  return [first, ...others];
}

function failure(message: string): OperatingError {
  return new OperatingError('NETWORK_SETUP_FAILED', message);
}
