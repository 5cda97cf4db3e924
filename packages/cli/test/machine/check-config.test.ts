/** Tests `flotilla check-config`. Reads of the machine's config file are redirected to the test's home. */
import { failure, output } from '../support/flotilla.ts';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { addMachine } from '../support/clusters.ts';
import { emptyHome, home, write } from '../support/home.ts';

t.afterEach(emptyHome);

void t.test("check-config validates the config for the machine's role, and saves it only with --accept", async (t) => {
  const [file, standIn] = ['/etc/flotilla/config.yaml', `${home}/config.yaml`];
  t.teardown(syncBuiltinESMExports);
  for (const name of ['lstatSync', 'statSync', 'openSync', 'readFileSync'] as const) {
    const real = fs[name] as (...args: unknown[]) => unknown;
    override(t, fs, name, (path: unknown, ...rest: unknown[]) => real(path === file ? standIn : path, ...rest));
  }
  syncBuiltinESMExports();
  const worker = addMachine('worker');
  const [beforeSetUp, onWorker] = [`check-config --state-dir ${home}/none`, `check-config --state-dir ${worker.root}`];
  t.equal(await output(beforeSetUp), `There is no ${file}, so the defaults apply.\n`);
  write(standIn, {});
  t.equal(await output(beforeSetUp), `${file} is valid.\n`);

  write(standIn, { apiServerFlags: ['--no-such-flag'] });
  t.match(await failure(beforeSetUp), `${file}:1: apiServerFlags`);
  const warning = `warning: ${file}:1: apiServerFlags has no effect on a worker\n`;
  t.match(await output(onWorker), `${warning}${file} is valid. Changes take effect when Flotilla restarts`);
  t.notOk(fs.existsSync(worker.acceptedConfig));
  t.equal(await output(`${onWorker} --accept`), warning);
  t.ok(fs.existsSync(worker.acceptedConfig));
});
