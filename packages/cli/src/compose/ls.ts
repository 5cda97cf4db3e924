/** Implements `flotilla compose ls`, which lists the compose projects in the cluster. */
import { OperatingError, errorMessageOf, jsonText, textTable } from '@flotilla/base';
import { listProjects } from '@flotilla/compose/project';
import { type ClusterRequest, withProjectCluster } from './session/project-cluster.ts';
import { listReplicas } from '@flotilla/compose/commands/replica-rows';

export interface LsFlags {
  readonly all?: boolean;
  readonly quiet?: boolean;
  readonly filter?: readonly string[];
  readonly format: 'table' | 'json';
}

export async function ls(request: ClusterRequest, flags: LsFlags, print: (line: string) => void): Promise<void> {
  const patterns = (flags.filter ?? []).map(parseFilter);
  const projects = await withProjectCluster(request, undefined, ({ api }) => listProjects(api));
  const rows = projects.flatMap(({ name, files, state }) => {
    const states = listReplicas(state)
      .map(({ State }) => State)
      .filter((one) => flags.all === true || (one !== 'exited' && one !== 'created'));
    const isMatch = patterns.length === 0 || patterns.some((pattern) => pattern.test(name));
    const counts = [...new Set(states)]
      .sort()
      .map((one) => `${one}(${states.filter((other) => other === one).length})`);
    return isMatch && states.length > 0
      ? { Name: name, Status: counts.join(', '), ConfigFiles: files.join() || 'N/A' }
      : [];
  });
  if (flags.format === 'json' && !flags.quiet) return print(jsonText(rows));
  const table = flags.quiet
    ? rows.map(({ Name }) => [Name])
    : [['NAME', 'STATUS', 'CONFIG FILES'], ...rows.map(Object.values<string>)];
  if (table.length > 0) print(textTable(table));
}

function parseFilter(filter: string): RegExp {
  if (!filter.startsWith('name='))
    throw new OperatingError('INVALID_OPTIONS', `--filter takes name=PATTERN, not ${filter}`);
  try {
    return new RegExp(filter.slice('name='.length));
  } catch (cause) {
    throw new OperatingError('INVALID_OPTIONS', `--filter: ${errorMessageOf(cause)}`, { cause });
  }
}
