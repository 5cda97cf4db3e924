/** `up.json`: the flags of a local cluster's last successful start, which a plain `flotilla up` repeats. */
import { basename, dirname, relative, resolve, sep } from 'node:path';
import * as v from 'valibot';
import { shippedConfig } from '../../../cluster/src/package-files.ts';
import { pathInProject } from './project-records.ts';
import { readRecord, writeRecord } from './records.ts';
import type { StateDirectory } from '../../../cluster/src/state/state-directory.ts';

const schema = v.object({
  /** Among the clusters of one directory, the last one started has the highest. A time would depend on the clock. */
  sequence: v.number(),
  config: v.string(),
  registries: v.optional(v.string()),
  manifests: v.optional(v.string()),
  nodes: v.optional(v.number()),
  members: v.optional(v.number()),
});

/** Its paths are absolute. */
export type LastStart = Readonly<v.InferOutput<typeof schema>>;

export function readLastStart(state: StateDirectory): LastStart | undefined {
  const root = pathInProject(state) ?? state.root;
  const start = readRecord(state.lastStart, schema);
  return start && mapPaths(start, (path) => (path.includes(sep) ? resolve(root, path) : shippedConfig(path)));
}

/** A shipped config is stored by name, because Flotilla may be installed elsewhere, and a project's file by its relative path. */
export function writeLastStart(state: StateDirectory, start: LastStart): void {
  const root = pathInProject(state) ?? state.root;
  const isBelow = (directory: string, path: string): boolean => !relative(directory, path).startsWith(`..${sep}`);
  const projects = [dirname(dirname(root)), process.cwd()].filter((directory) => isBelow(directory, root));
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
