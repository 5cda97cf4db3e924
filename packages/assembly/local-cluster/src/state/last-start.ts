/** `up.json`: the flags of a local cluster's last successful start, which a plain `flotilla up` repeats. */
import { basename, dirname, relative, resolve, sep } from 'node:path';
import { anyNumber, anyText, openRecord, optional } from '@flotilla/base/schema';
import { type StateDirectory, shippedConfig } from '@flotilla/cluster';
import { pathInProject } from './project-records.ts';
import { readRecord, writeRecord } from './records.ts';

/** Its paths are absolute. */
export interface LastStart {
  /** Among the clusters of one directory, the last one started has the highest. A time would depend on the clock. */
  readonly sequence: number;
  readonly config: string;
  readonly registries?: string | undefined;
  readonly manifests?: string | undefined;
  readonly nodes?: number | undefined;
  readonly members?: number | undefined;
}

const schema = openRecord<LastStart>({
  sequence: anyNumber,
  config: anyText,
  registries: optional(anyText, undefined),
  manifests: optional(anyText, undefined),
  nodes: optional(anyNumber, undefined),
  members: optional(anyNumber, undefined),
});

export function readLastStart(state: StateDirectory): LastStart | undefined {
  const root = pathInProject(state) ?? state.root;
  const start = readRecord(state.lastStart, schema);
  return start && mapPaths(start, (path) => (path.includes(sep) ? resolve(root, path) : shippedConfig(path)));
}

/**
 * A shipped config is stored by name, because Flotilla may be installed elsewhere, and a project's file by its relative path.
 * @param directory the one in which `up` was typed
 */
export function writeLastStart(state: StateDirectory, start: LastStart, directory = process.cwd()): void {
  const root = pathInProject(state) ?? state.root;
  const isBelow = (parent: string, path: string): boolean => !relative(parent, path).startsWith(`..${sep}`);
  const projects = [dirname(dirname(root)), directory].filter((one) => isBelow(one, root));
  const stored = (path: string): string => {
    const name = basename(path, '.yaml');
    if (path === shippedConfig(name)) return name;
    return projects.some((project) => isBelow(project, path)) ? `.${sep}${relative(root, path)}` : path;
  };
  writeRecord(state.lastStart, mapPaths(start, stored));
}

function mapPaths(start: LastStart, map: (path: string) => string): LastStart {
  return {
    ...start,
    config: map(start.config),
    registries: start.registries && map(start.registries),
    manifests: start.manifests && map(start.manifests),
  };
}
