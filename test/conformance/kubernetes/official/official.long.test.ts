/** Makes Kubernetes' conformance tests a part of `make test-long`. */
import t from 'tap';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import { hostsMissing } from '../../../support/hosts/hosts.ts';
import { skipWithout } from '../../../support/programs.ts';
import { missingTools } from '../../../support/tools.ts';
import { runOfficialTests } from './run.ts';

const skip =
  fullSizeOnly.skip ||
  hostsMissing() ||
  missingTools('docker-registry', 'etcd') ||
  skipWithout('upstream') ||
  skipWithout('sample-device-plugin') ||
  skipWithout('add-ons') ||
  skipWithout('debian-e2e-images');

await t.test("a local cluster passes Kubernetes' conformance tests", { skip }, async (t) => {
  const run = { processes: 8, timeout: '110m', directory: temporaryDirectory(t) };
  const results = await runOfficialTests(t, { ...run, target: 'local', suite: 'conformance' });
  t.ok(results.length > 0, 'the test program has conformance tests');
  for (const { name, state, message } of results) t.equal(state, 'passed', name, { reason: message });
});
