/** Defines, merges and applies the changes that devices make to a container's config. */
import { resolve } from 'node:path';
import type { ContainerConfig, Device, Mount } from '@flotilla/cri';

export interface ContainerEdits {
  readonly variables: Readonly<Record<string, string>>;
  readonly mounts: readonly Mount[];
  readonly devices: readonly Device[];
  readonly annotations: Readonly<Record<string, string>>;
  /** The names of CDI devices, such as `vendor.com/gpu=0`. */
  readonly cdiDevices: readonly string[];
}

export const noEdits: ContainerEdits = { variables: {}, mounts: [], devices: [], annotations: {}, cdiDevices: [] };

/**
 * Merges several sets of container edits. If more than one sets the same variable or path, the first wins, as in
 * Kubernetes.
 */
export function mergeEdits(all: readonly ContainerEdits[]): ContainerEdits {
  const lastFirst = all.toReversed();
  return {
    variables: Object.fromEntries(lastFirst.flatMap(({ variables }) => Object.entries(variables))),
    mounts: firstAtEachPath(all.flatMap(({ mounts }) => mounts)),
    devices: firstAtEachPath(all.flatMap(({ devices }) => devices)),
    annotations: Object.fromEntries(lastFirst.flatMap(({ annotations }) => Object.entries(annotations))),
    cdiDevices: [...new Set(all.flatMap(({ cdiDevices }) => cdiDevices))],
  };
}

/**
 * Applies device edits to a container's config. The pod's own mounts take precedence. Environment variables are not
 * applied here: the caller adds them earlier, because the container's arguments may refer to them.
 */
export function applyEdits(config: ContainerConfig, edits: ContainerEdits): ContainerConfig {
  if (edits === noEdits) return config;
  const depthOf = ({ container_path: path }: Mount): number => path.split('/').filter(Boolean).length;
  return {
    ...config,
    mounts: firstAtEachPath([...config.mounts, ...edits.mounts]).sort((a, b) => depthOf(a) - depthOf(b)),
    devices: edits.devices,
    annotations: { ...edits.annotations, ...config.annotations },
    CDI_devices: edits.cdiDevices.map((name) => ({ name })),
  };
}

function firstAtEachPath<T extends Mount | Device>(items: readonly T[]): T[] {
  const byPath = new Map<string, T>();
  for (const item of items) {
    const path = resolve('/', item.container_path || item.host_path);
    if (!byPath.has(path)) byPath.set(path, item);
  }
  return [...byPath.values()];
}
