/**
 * Resolves the devices of the Container Device Interface, for a runtime that does not read the machine's CDI specs itself. A spec's
 * variables, device nodes and bind mounts fit into CRI. A device that needs more, such as a hook, is refused.
 */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, errorMessageOf, isRecord } from '@flotilla/base';
import type { Device, Mount } from '@flotilla/cri';
import { parse } from 'yaml';
import { type ContainerEdits, mergeEdits, noEdits } from './container-edits.ts';

/** A device of an earlier directory overrides one of the same name in a later one. */
const specDirectories = ['/var/run/cdi', '/etc/cdi'];
/** Plugins that predate `cdi_devices` list their devices in annotations with this prefix. */
const annotationPrefix = 'cdi.k8s.io/';

type Fields = Readonly<Record<string, unknown>>;

interface Specs {
  /** In the order of their precedence. */
  readonly specs: readonly Fields[];
  /** Why files could not be read. They matter only if a device is missing. */
  readonly problems: readonly string[];
}

/** Returns the edits with those of their CDI devices in place of the names. @throws OperatingError `CDI_FAILED` */
export function resolveCdiDevices(edits: ContainerEdits, directories = specDirectories): ContainerEdits {
  const annotated = Object.entries(edits.annotations).flatMap(([key, names]) =>
    key.startsWith(annotationPrefix) ? names.split(',') : [],
  );
  const names = [...new Set([...edits.cdiDevices, ...annotated])];
  if (names.length === 0) return edits;
  const specs = readSpecs(directories);
  // As in a runtime, the edits of a spec override the plugin's own.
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
      return recordsIn([parse(readFileSync(file, 'utf8'))]);
    } catch (error) {
      problems.push(`${file} can't be read: ${errorMessageOf(error).split('\n')[0]}`);
      return [];
    }
  });
  return { specs, problems };
}

/** The edits of the device itself, and those that its spec makes for any of its devices. */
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
      (node) => toDevice(node) ?? refuse(`a node ${String(node['path'])} that the machine does not have`),
    ),
    mounts: recordsIn(mounts).map((mount) => toMount(mount) ?? refuse(`a mount of the type ${String(mount['type'])}`)),
  };
}

/** Undefined unless the machine has a node with all that the spec says about it: CRI can only pass on an existing node. */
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

/** Undefined for anything but a bind mount. */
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
