/** Tests that a build context's programs keep their file capabilities, which only root can set. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { openContext } from '../../dist/build/files/context.js';
import { parseIgnoreRules } from '../../dist/build/files/patterns.js';
import { walkTree } from '../../dist/build/files/tree.js';

const setcap = '/usr/sbin/setcap';
const withSetcap = { skip: !(process.getuid?.() === 0 && existsSync(setcap)) && 'needs root and setcap' };

t.test('a program in the build context keeps its file capabilities', withSetcap, async (t) => {
  const directory = createDirectory(t);
  for (const name of ['namespaced', 'plain', 'servér']) copyFileSync('/bin/true', join(directory, name));
  execFileSync(setcap, ['cap_net_bind_service=ep', 'servér'], { cwd: directory });
  execFileSync(setcap, ['-n', '1000', 'cap_net_bind_service=ep', 'namespaced'], { cwd: directory });
  const capability = Buffer.from('0100000200040000'.padEnd(40, '0'), 'hex').toString('latin1');
  const records = [['SCHILY.xattr.security.capability', capability]];
  t.strictSame(
    [...walkTree(openContext(directory, parseIgnoreRules([])))].map(([, node]) => node.records),
    [records, undefined, records],
  );
});
