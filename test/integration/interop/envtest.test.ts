/**
 * Runs an operator's test suite, written for controller-runtime's envtest package, against the replacement binaries
 * that `flotilla envtest` provides.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { flotillaCommand } from '../../support/cluster.ts';
import { programPath, skipWithout, toolSources } from '../../support/programs.ts';

const suites = [
  { controllers: '', title: 'only namespaces end, and the suite writes status by hand' },
  { controllers: 'gc,deployment,nodes', title: 'the chosen controllers and nodes do their work' },
  { controllers: 'all', title: 'all controllers do their work' },
];

t.test(
  "an operator's envtest suite passes on flotilla envtest, whether the built-in controllers are disabled, partly enabled or all enabled",
  { skip: skipWithout('envtest') },
  (t) => {
    const assets = execFileSync(process.execPath, [flotillaCommand, 'envtest'], { encoding: 'utf8' }).trim();
    for (const { controllers, title } of suites) {
      const env = { ...process.env, KUBEBUILDER_ASSETS: assets, FLOTILLA_CONTROLLERS: controllers };
      const options = { cwd: join(toolSources, 'envtest'), env, encoding: 'utf8' } as const;
      const { status, stdout, stderr } = spawnSync(programPath('envtest'), ['-test.v'], options);
      t.equal(status, 0, title, { stdout, stderr });
      t.match(stdout, /^--- PASS: /m, 'the suite ran');
    }
    t.end();
  },
);
