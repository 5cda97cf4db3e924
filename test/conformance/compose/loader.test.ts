/**
 * Tests that the compose file loader produces the same result as `docker-compose config --format json`, and rejects the
 * same projects.
 */
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { OperatingError, seededRandomness } from '@flotilla/base';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import { canonicalForm, loadProject, selectServices, withoutUnusedResources } from '@flotilla/compose/project';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import { programPath, skipWithout } from '../../support/programs.ts';
import { generateProject } from './generated-projects.ts';
import { type Case, accepted, refused } from './written-projects.ts';

type Outcome = { readonly config?: unknown; readonly error?: string };

const home = temporaryDirectory(t);
let projectCount = 0;

function loadWithBoth({ files, env: variables, cwd: below = '.', flags = {} }: Case): {
  theirs: Outcome;
  ours: Outcome;
} {
  const directory = join(home, `project-${projectCount++}`);
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  }
  const place = { cwd: join(directory, below), env: { HOME: home, ...variables } };
  const each = (flag: string, values: readonly string[] | string = []) => [values].flat().flatMap((one) => [flag, one]);
  const args = [
    each('--file', flags.files),
    each('--env-file', flags.envFiles),
    each('--profile', flags.profiles),
    each('--project-name', flags.name),
    each('--project-directory', flags.directory),
    ['config', '--format=json', ...(flags.services ?? [])],
  ].flat();
  const run = spawnSync(join(programPath('docker-compose'), 'bin/docker-compose'), args, {
    ...place,
    encoding: 'utf8',
  });
  const theirs = run.status === 0 ? { config: JSON.parse(run.stdout) as unknown } : { error: run.stderr };
  try {
    const project = loadProject({ ...place, ...flags, warn: () => undefined });
    const selected = selectServices(project, flags.services ?? [], { dependencies: true });
    return { theirs, ours: { config: canonicalForm(withoutUnusedResources(selected)) } };
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return { theirs, ours: { error: error.message } };
  }
}

const skip = skipWithout('docker-compose');

await t.test('loadProject gives the same config as Docker Compose for hand-written projects', { skip }, async (t) => {
  for (const [name, project] of Object.entries(accepted)) {
    const { theirs, ours } = loadWithBoth(project);
    t.strictSame(ours, theirs, name);
  }
});

await t.test(
  'loadProject rejects the projects that Docker Compose rejects, with an error that names the file, line and key',
  { skip },
  async (t) => {
    for (const [project, message] of refused) {
      const { theirs, ours } = loadWithBoth(project);
      t.ok(theirs.error, `Compose refuses ${message.source}`);
      t.match(ours.error, message);
    }
  },
);

await t.test(
  'loadProject gives the same config as Docker Compose for randomly generated projects',
  { skip },
  async (t) => {
    const rounds = sized({ small: 30, full: 1000 });
    let loaded = 0;
    for (let round = 0; round < rounds; round++) {
      const project = generateProject(seededRandomness(seed * rounds + round));
      const { theirs, ours } = loadWithBoth(project);
      if (theirs.config) loaded++;
      const isSame = theirs.config ? t.strictSame(ours, theirs) : t.ok(ours.error, `both refuse it: ${theirs.error}`);
      if (!isSame) return t.comment(JSON.stringify(project.files, undefined, 2));
    }
    t.ok(loaded > rounds / 2, `most are valid: ${loaded}`);
  },
);
