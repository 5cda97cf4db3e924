/**
 * A sample program that uses all three entry points of the installed package (`flotilla/store`, `flotilla/cluster` and
 * `flotilla/client`), as an ES module and as a CommonJS module.
 */
import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';

const work = `
  const store = await startStore({ dataDir: 'data-' + process.pid });
  await store.close();
  const cluster = await startCluster({ nodes: 2 });
  const { items } = await cluster.client.resource(nodes).list();
  await cluster.close();
  console.log(store.members.length, 'member,', items.length, 'nodes');`;

/** The output of the sample program when it succeeds. */
export const doorsWork = '1 member, 2 nodes\n';

const programs = {
  'an ES module': {
    file: 'program.mjs',
    text: `
      import { startStore } from 'flotilla/store';
      import { nodes } from 'flotilla/client';
      import { startCluster } from 'flotilla/cluster';
      ${work}`,
  },
  'a CommonJS module': {
    file: 'program.cjs',
    text: `
      const { startStore } = require('flotilla/store');
      const { nodes } = require('flotilla/client');
      const { startCluster } = require('flotilla/cluster');
      (async () => { ${work} })();`,
  },
} as const;

type ModuleSystem = keyof typeof programs;
export const moduleSystems = Object.keys(programs) as readonly ModuleSystem[];

interface DoorsRun {
  /** The project in which the package is installed. */
  readonly directory: string;
  readonly system: ModuleSystem;
  /** The path of the Node.js binary to run the program with. */
  readonly node: string;
}

/** Writes the sample program into the project, runs it, and returns its stdout. */
export async function runDoors({ directory, system, node }: DoorsRun): Promise<string> {
  const { file, text } = programs[system];
  await writeFile(join(directory, file), text);
  return (await promisify(execFile)(node, [file], { cwd: directory })).stdout;
}
