/** Tests how a node notices that the disk of a single volume is missing. */
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { enterPrivateMounts } from '@flotilla/runtime/test/support/private-mounts';
import t from 'tap';
import { findMissingDisk, surveyDisks } from '../../dist/volume/volume-disks.js';

await t.test(
  'a volume that has had a disk lacks it until it is mounted again, or its mark is deleted',
  enterPrivateMounts(),
  async (t) => {
    const root = createDirectory(t, { 'pv_a/stale': '', 'pv_b/': '' });
    const whileMounted = <T>(look: () => T): T => {
      execFileSync('mount', ['-t', 'tmpfs', 'none', join(root, 'pv_a')]);
      const result = look();
      execFileSync('umount', [join(root, 'pv_a')]);
      return result;
    };
    t.equal(
      whileMounted(() => findMissingDisk(root, 'pv_a')),
      undefined,
    );
    t.strictSame([...surveyDisks(root)], ['pv_a']);
    const [, mark = ''] = /delete (\S+)/.exec(findMissingDisk(root, 'pv_a') ?? '') ?? [];
    t.equal(
      whileMounted(() => findMissingDisk(root, 'pv_a')),
      undefined,
    );
    rmSync(mark);
    t.equal(findMissingDisk(root, 'pv_a'), undefined);
  },
);
