/** Tests the signal with which `flotilla chaos` partitions a store member. */
import { silentLogger, systemClock } from '@flotilla/base';
import t from 'tap';
import { listenForPartitions } from '../../dist/daemon/partition.js';

t.test('a partition ends by itself two seconds after the last signal', async (t) => {
  let nowMs = 0;
  const partitions = listenForPartitions({ ...systemClock, monotonicMs: () => nowMs }, silentLogger);
  t.teardown(() => partitions.close());
  t.notOk(partitions.isCutOff());
  for (nowMs of [0, 1000]) process.emit('SIGUSR2', 'SIGUSR2');
  nowMs = 2999;
  t.ok(partitions.isCutOff());
  nowMs = 3000;
  t.notOk(partitions.isCutOff());
});
