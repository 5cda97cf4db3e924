import t from 'tap';
import { blockIoOf } from '@flotilla/linux';

const counted = { device: '4000:1', reads: 1, writes: 2, readBytes: 512, writtenBytes: 8192 };
const other = { device: '4000:16', reads: 7, writes: 0, readBytes: 7, writtenBytes: 0 };
const v1 = (read: number, write: number): string =>
  `4000:16 Read 7\n4000:16 Write 0\n4000:1 Read ${read}\n4000:1 Write ${write}\n4000:1 Sync 9\nTotal 9\n`;
const files = {
  1: { 'blkio.throttle.io_serviced_recursive': v1(1, 2), 'blkio.throttle.io_service_bytes_recursive': v1(512, 8192) },
  // Some kernels print a device without counters in front of the next one.
  2: {
    'io.stat': '4000:16 rbytes=7 wbytes=0 rios=7 wios=0\n7:0 4000:1 rbytes=512 wbytes=8192 rios=1 wios=2 dbytes=9\n',
  },
};

for (const version of [1, 2] as const) {
  t.test(`block I/O is read by device from a cgroup v${version}`, async (t) => {
    const path = t.testdir(files[version]);
    t.strictSame(blockIoOf([{ version, controllers: [], mountPoint: path, path }]), [other, counted]);
  });
}
