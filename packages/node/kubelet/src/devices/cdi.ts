/**
 * Resolves Container Device Interface (CDI) devices for a runtime that does not read the machine's CDI specs itself.
 * The environment variables, device nodes and bind mounts of a spec can be expressed in CRI. A device that needs
 * anything else, such as a hook, is rejected.
 */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, errorMessageOf, isRecord } from '@flotilla/base';
import type { Device, Mount } from '@flotilla/cri';
import { readConfig } from '@flotilla/base/config-file';
import { type NodeDirectories, locateDriverPath } from '../volume/node-directories.ts';
import { type ContainerEdits, mergeEdits, noEdits } from './container-edits.ts';

/**
 * The directories that contain CDI specs. A device in an earlier directory overrides a device of the same name in a
 * later directory.
 */
const specDirectories = ['/var/run/cdi', '/etc/cdi'];
/** Plugins that predate `cdi_devices` list their devices in annotations with this prefix. */
const annotationPrefix = 'cdi.k8s.io/';

type Fields = Readonly<Record<string, unknown>>;

interface Specs {
  /** The parsed CDI specs, highest precedence first. */
  readonly specs: readonly Fields[];
  /**
   * An error message for each spec file that could not be read. They are reported only if a requested device is not
   * found.
   */
  readonly problems: readonly string[];
}

/** Like {@link resolveCdiDevices}, on a node that may redirect the directories of DRA drivers. */
export function resolveOnNode(edits: ContainerEdits, node: NodeDirectories): ContainerEdits {
  const locate = (path: string): string => locateDriverPath(path, node);
  const resolved = resolveCdiDevices(edits, [...new Set([...specDirectories.map(locate), ...specDirectories])]);
  const isRedirected = ({ host_path: path }: Mount): boolean => existsSync(locate(path));
  return {
    ...resolved,
    mounts: resolved.mounts.map((one) => (isRedirected(one) ? { ...one, host_path: locate(one.host_path) } : one)),
  };
}

/**
 * Replaces the CDI device names in `edits` with the variables, device nodes and mounts that their specs define.
 * @throws OperatingError `CDI_FAILED` if a device is unknown or needs an unsupported feature
 */
export function resolveCdiDevices(edits: ContainerEdits, directories: readonly string[]): ContainerEdits {
  const annotated = Object.entries(edits.annotations).flatMap(([key, names]) =>
    key.startsWith(annotationPrefix) ? names.split(',') : [],
  );
  const names = [...new Set([...edits.cdiDevices, ...annotated])];
  if (names.length === 0) return edits;
  const specs = readSpecs(directories);
  // The edits from CDI specs come first and so override the plugin's own edits, as they do in a container runtime.
  return mergeEdits([...names.flatMap((name) => editsOfDevice(name, specs)), { ...edits, cdiDevices: [] }]);
}

function readSpecs(directories: readonly string[]): Specs {
  const files = directories
    .filter((directory) => existsSync(directory))
    .flatMap((directory) => readdirSync(directory).map((name) => join(directory, name)))
    .filter((file) => /\.(json|yaml)$/.test(file));
  const problems: string[] = [];
  const specs = files.flatMap((file) => {
    try {
      return recordsIn([readConfig({ file, code: 'CDI_INVALID' }).value]);
    } catch (error) {
      problems.push(errorMessageOf(error));
      return [];
    }
  });
  return { specs, problems };
}

/** Returns the container edits of a CDI device: its own edits, and those that its spec applies for all its devices. */
function editsOfDevice(name: string, { specs, problems }: Specs): readonly ContainerEdits[] {
  for (const spec of specs) {
    const device = recordsIn(spec['devices']).find((one) => `${String(spec['kind'])}=${String(one['name'])}` === name);
    if (device) return recordsIn([device['containerEdits'], spec['containerEdits']]).map((one) => toEdits(name, one));
  }
  throw new OperatingError('CDI_FAILED', [`unresolvable CDI device ${name}`, ...problems].join('; '));
}

function toEdits(device: string, { env, deviceNodes, mounts, ...others }: Fields): ContainerEdits {
  const refuse = (feature: string): never => {
    const remedy = 'use containerd 2, or containerd 1.7 with enable_cdi';
    throw new OperatingError(
      'CDI_FAILED',
      `the CDI device ${device} needs ${feature}, which this runtime lacks: ${remedy}`,
    );
  };
  for (const [key, value] of Object.entries(others))
    if (value !== null && !(Array.isArray(value) && value.length === 0)) refuse(`"${key}"`);
  const variables = stringsIn(env).map((entry) => {
    const [name = '', ...value] = entry.split('=');
    return [name, value.join('=')] as const;
  });
  return {
    ...noEdits,
    variables: Object.fromEntries(variables),
    devices: recordsIn(deviceNodes).map(
      (node) => toDevice(node) ?? refuse(`a device node ${String(node['path'])} that does not exist on the machine`),
    ),
    mounts: recordsIn(mounts).map((mount) => toMount(mount) ?? refuse(`a mount of the type ${String(mount['type'])}`)),
  };
}

/**
 * Converts a CDI device node to a CRI device. Returns undefined unless the machine has a device node with the specified
 * numbers, owner and mode, because CRI can only pass an existing node through.
 */
function toDevice(node: Fields): Device | undefined {
  const [path = '', hostPath = path] = stringsIn([node['path'], node['hostPath']]);
  const found = statSync(hostPath, { throwIfNoEntry: false });
  if (!found) return undefined;
  const { rdev, uid, gid, mode } = found;
  const actual = { major: (rdev >>> 8) & 0xfff, minor: (rdev & 0xff) | ((rdev >>> 12) & 0xfff00), uid, gid };
  const { fileMode = mode, permissions } = node;
  const isSame = Object.entries(actual).every(([key, value]) => (node[key] ?? value) === value);
  if (!isSame || (Number(fileMode) & 0o777) !== (mode & 0o777)) return undefined;
  return { container_path: path, host_path: hostPath, permissions: stringsIn([permissions])[0] ?? 'rwm' };
}

/** Converts a CDI mount to a CRI mount. Returns undefined if it is not a bind mount. */
function toMount({ hostPath, containerPath, type = 'bind', options }: Fields): Mount | undefined {
  if (!['bind', 'none', ''].includes(String(type))) return undefined;
  const readonly = stringsIn(options).some((option) => option === 'ro' || option === 'rro');
  return { host_path: String(hostPath), container_path: String(containerPath), readonly };
}

function recordsIn(list: unknown): readonly Fields[] {
  return Array.isArray(list) ? list.filter(isRecord) : [];
}

function stringsIn(list: unknown): readonly string[] {
  return Array.isArray(list) ? list.filter((item): item is string => typeof item === 'string' && item !== '') : [];
}
