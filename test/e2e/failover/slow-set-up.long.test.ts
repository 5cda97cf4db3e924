/** `up`, `init`, `join` and a rollout finish on slow machines, with default settings. These tests take long, but little CPU time. */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { hostsMissing } from '../../hosts/hosts.ts';
import { skipWithoutCpuLimit } from './cpu-limit.ts';
import { missingTools } from '../support/tools.ts';
import { testSlowMachines, testSlowUp } from './slow-machines.ts';

const unavailable = hostsMissing() || skipWithoutCpuLimit() || missingTools('cc');
const unlessFullSize = fullSizeOnly.skip || unavailable;

t.jobs = 8;

void t.test('a server and a worker with a fifth of a core and syncs of 500 ms', { skip: unavailable }, (t) =>
  testSlowMachines(t, { cores: 0.2, slowSyncs: true, joins: ['worker'] }),
);
void t.test('a server and a worker with 5 % of a core', { skip: unlessFullSize }, (t) =>
  testSlowMachines(t, { cores: 0.05, joins: ['worker'] }),
);
void t.test('three servers with syncs of 500 ms', { skip: unlessFullSize }, (t) =>
  testSlowMachines(t, { slowSyncs: true, joins: ['server', 'server'] }),
);
void t.test('up with 5 % of a core', { skip: unlessFullSize }, (t) => testSlowUp(t, { cores: 0.05 }, '--nodes=2'));
void t.test('up with syncs of 500 ms', { skip: unlessFullSize }, (t) => testSlowUp(t, { slowSyncs: true }));
