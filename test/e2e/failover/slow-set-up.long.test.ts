/**
 * Tests that `flotilla up`, `init`, `join` and a rollout finish on slow machines with the default settings. These tests
 * take a long time, but use little CPU time.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { hostsMissing } from '../../support/hosts/hosts.ts';
import { skipWithoutCpuLimit } from './cpu-limit.ts';
import { missingTools } from '../../support/tools.ts';
import { testSlowMachines, testSlowUp } from './slow-machines.ts';

const unavailable = hostsMissing() || skipWithoutCpuLimit() || missingTools('cc');
const unlessFullSize = fullSizeOnly.skip || unavailable;

t.jobs = 8;

void t.test(
  'flotilla init, joining a worker and a rollout all succeed when the CPU is limited to 20 % of a core and each disk sync takes 500 ms',
  { skip: unavailable },
  (t) => testSlowMachines(t, { cores: 0.2, slowSyncs: true, joins: ['worker'] }),
);
void t.test(
  'flotilla init, joining a worker and a rollout all succeed when the CPU is limited to 5 % of a core',
  { skip: unlessFullSize },
  (t) => testSlowMachines(t, { cores: 0.05, joins: ['worker'] }),
);
void t.test(
  'flotilla init, joining two more servers and a rollout all succeed when each disk sync takes 500 ms',
  { skip: unlessFullSize },
  (t) => testSlowMachines(t, { slowSyncs: true, joins: ['server', 'server'] }),
);
void t.test(
  'five machines that share a quarter of a core form a cluster and finish a rollout',
  { skip: unlessFullSize },
  (t) => testSlowMachines(t, { cores: 0.25, joins: ['server', 'server', 'worker', 'worker'] }),
);
void t.test('flotilla up and a rollout succeed with 5 % of a core', { skip: unlessFullSize }, (t) =>
  testSlowUp(t, { cores: 0.05 }, '--nodes=2'),
);
void t.test('flotilla up and a rollout succeed with 500 ms disk syncs', { skip: unlessFullSize }, (t) =>
  testSlowUp(t, { slowSyncs: true }),
);
