/**
 * A script that `make check` runs to enforce the layout of the repository:
 * - packages import each other only as the table in `docs/internals/architecture.md` allows;
 * - the folders of a package form no import cycle;
 * - a folder with a door is imported only through that file;
 * - no folder has too many files.
 */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { posix } from 'node:path';
import { workspaces } from '#support/workspaces.js';

const tableFile = 'docs/internals/architecture.md';
const tableText = readFileSync(tableFile, 'utf8');
/**
 * Maps each package to the last cell of its row in the table in `docs/internals/architecture.md`. That cell lists the
 * packages that it may import.
 */
const table = new Map(
  [...tableText.matchAll(/^\| \[`([\w-]+)`\].*\|(.*)\|$/gm)].map(([, name, cell]) => [name, cell?.trim()]),
);

/**
 * Matches both `import … from '@flotilla/NAME/ENTRY'` and `import('…')`. It captures a leading `type`, the package name
 * and the entry point.
 */
const imports = /(?:^(?:import|export) (type )?[^;']*|\bimport\()'@flotilla\/([\w-]+)([^']*)'/gm;

const isCore = (name: string): boolean =>
  /^packages\/(foundation|state-store|control-plane)\//.test(workspaces.get(name) ?? '');

function allows(importer: string, file: string, [, type, name = '', entry]: RegExpExecArray): boolean {
  const cell = table.get(importer) ?? '';
  const rows = [...table.keys()];
  if (entry?.startsWith('/test/') || name === 'cli' || name === 'simulator') return false;
  if (cell.startsWith('types of') && !type) return Boolean(entry) && cell.includes(`\`${name}${entry}\``);
  if (isCore(importer) && !isCore(name)) return false;
  if (cell.includes(`\`${name}\` in \`daemon/\``)) return file.startsWith('daemon/');
  if (cell === 'all above') return rows.indexOf(name) < rows.indexOf(importer);
  return name === 'base' || cell.includes(`\`${name}\``);
}

/** Returns all files below `directory`, with paths relative to it. */
function filesIn(directory: string): readonly string[] {
  if (!existsSync(directory)) return [];
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => statSync(`${directory}/${path}`).isFile())
    .sort();
}

const sourceDirectory = (name: string): string => `${workspaces.get(name)}/src`;

function sourcesOf(name: string): readonly string[] {
  return filesIn(sourceDirectory(name)).filter((file) => /\.c?tsx?$/.test(file));
}

function forbiddenImports(name: string): readonly string[] {
  if (!table.has(name)) return [`The package ${name} has no row in the table in ${tableFile}`];
  const link = `(../../${workspaces.get(name)}/README.md)`;
  if (!tableText.includes(link)) return [`The row of ${name} in ${tableFile} must link to ${link}`];
  const directory = sourceDirectory(name);
  return sourcesOf(name).flatMap((file) =>
    [...readFileSync(`${directory}/${file}`, 'utf8').matchAll(imports)]
      .filter((found) => !allows(name, file, found))
      .map(([, , other, entry]) => `${directory}/${file} may not import @flotilla/${other}${entry}: see ${tableFile}`),
  );
}

/** Matches static, dynamic, side-effect and type-only imports of a relative path. */
const relativeImports = /(?:\bfrom |\bimport\(\s*|^import )'(\.\.?\/[^']+)'/gm;

/** Returns the files that `file` imports by a relative path. All paths are relative to the package's sources. */
function relativeTargets(name: string, file: string): readonly string[] {
  const found = readFileSync(`${sourceDirectory(name)}/${file}`, 'utf8').matchAll(relativeImports);
  return [...found].map(([, specifier = '']) => posix.join(posix.dirname(file), specifier));
}

/**
 * The import graph of a package's folders. Maps an importing folder to each folder that it imports, with one example
 * import for that edge.
 */
type Graph = Map<string, Map<string, string>>;

/**
 * Builds the import graph between the folders of a package. An import becomes an edge at the directory level where the
 * two paths diverge. The nodes of a level are its subfolders (`a/b/`, with everything below them) and its own files
 * taken together (`a/*`). The package's index.ts and main.ts are exempt.
 */
function folderGraph(name: string): Graph {
  const graph: Graph = new Map();
  for (const file of sourcesOf(name).filter((source) => !['index.ts', 'main.ts'].includes(source))) {
    for (const target of relativeTargets(name, file)) {
      if (target.startsWith('../') || posix.dirname(target) === posix.dirname(file)) continue;
      const [from, to] = [nodeOf(file, target), nodeOf(target, file)];
      const edges = graph.get(from) ?? new Map<string, string>();
      if (!edges.has(to)) edges.set(to, `${file} imports ${target}`);
      graph.set(from, edges);
    }
  }
  return graph;
}

/** Returns the graph node that `path` belongs to, at the directory level where it diverges from `other`. */
function nodeOf(path: string, other: string): string {
  const folders = path.split('/').slice(0, -1);
  const otherFolders = other.split('/').slice(0, -1);
  const level = folders.findIndex((folder, i) => folder !== otherFolders[i]);
  return level === -1 ? [...folders, '*'].join('/') : `${folders.slice(0, level + 1).join('/')}/`;
}

/**
 * Returns the shortest cycle through `start`, found by breadth-first search, or undefined if there is none. The cycle
 * begins and ends with `start`.
 */
function cycleThrough(graph: Graph, start: string): readonly string[] | undefined {
  const paths = new Map([[start, [start]]]);
  for (const [node, path] of paths) {
    for (const next of graph.get(node)?.keys() ?? []) {
      if (next === start) return [...path, start];
      if (!paths.has(next)) paths.set(next, [...path, next]);
    }
  }
  return undefined;
}

function folderCycles(name: string): readonly string[] {
  const graph = folderGraph(name);
  const reported = new Set<string>();
  return [...graph.keys()].flatMap((start) => {
    const cycle = reported.has(start) ? undefined : cycleThrough(graph, start);
    if (!cycle) return [];
    for (const node of cycle) reported.add(node);
    const edges = cycle.slice(1).map((to, i) => `\n    ${graph.get(cycle[i] ?? '')?.get(to)}`);
    return [`${sourceDirectory(name)} has an import cycle: ${cycle.join(' → ')}${edges.join('')}`];
  });
}

/** For each package, the files that are the only ones of their folders that the rest of the package may import. */
const doors: Readonly<Record<string, readonly string[]>> = { kubelet: ['docker/hooks.ts'] };

function importsPastDoors(name: string): readonly string[] {
  return (doors[name] ?? []).flatMap((door) => {
    const isInside = (path: string): boolean => path.startsWith(`${posix.dirname(door)}/`);
    return sourcesOf(name)
      .filter((file) => !isInside(file))
      .flatMap((file) =>
        relativeTargets(name, file)
          .filter((target) => isInside(target) && target !== door)
          .map((target) => `${sourceDirectory(name)}/${file} may not import ${target}: use ${door}`),
      );
  });
}

const maxFilesPerFolder = 30;

/** The folders that are exempt from the limit on files per folder, each with the reason. */
const flatFolders: Readonly<Record<string, string>> = {
  'packages/state-store/raft/test/transcripts': "one golden transcript per scenario, named as in etcd's raft",
};

function crowdedFolders(roots: readonly string[]): readonly string[] {
  const counts = new Map<string, number>();
  for (const root of roots) {
    for (const file of filesIn(root)) {
      const folder = posix.dirname(`${root}/${file}`);
      counts.set(folder, (counts.get(folder) ?? 0) + 1);
    }
  }
  return [...counts]
    .filter(([folder, count]) => count > maxFilesPerFolder && !(folder in flatFolders))
    .map(([folder, count]) => `${folder} has ${count} files, over ${maxFilesPerFolder}: split it by subject`);
}

const packages = [...workspaces.keys()];
const problems = [
  ...packages.flatMap(forbiddenImports),
  ...packages.flatMap(folderCycles),
  ...packages.flatMap(importsPastDoors),
  ...crowdedFolders([
    'test',
    'tools',
    ...[...workspaces.values()].flatMap((directory) => [`${directory}/src`, `${directory}/test`]),
  ]),
];
for (const problem of problems) console.error(problem);
if (problems.length > 0) process.exitCode = 1;
