/**
 * Tests keep-id mode (in which the host user has the same uid inside a container), and the directory walks that change
 * or remove files according to their owner. Most tests run as root, which needs no user namespace for these walks and
 * is itself ID 0.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, readdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import {
  exchangeOwners,
  findKeptIds,
  keptIdMap,
  moveToTrash,
  packTree,
  purgeDirectory,
  readExchangeRecord,
  recoverDirectory,
  unpackTree,
  visitSubordinateFiles,
} from '@flotilla/linux';

const asRoot = needs('other users', 'the right to mount', 'perl', 'GNU tar');
const { signal } = new AbortController();
const ids = { user: { own: 1000, partner: 1000 }, group: { own: 100, partner: 100 } };

function openDirectory(t: Test, script: string) {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'flotilla-owners-')));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const sh = (text: string): string => execFileSync('sh', ['-ec', text], { cwd: directory, encoding: 'utf8' });
  sh(`umask 022; ${script}`);
  return { directory, sh };
}

t.test(
  "the Podman-style keep-id mapping swaps the user's ID with root, and is available only with a full range of subordinate IDs",
  async (t) => {
    const cases = [
      ['0 1000 1\n1 100000 65535', '0 1000 1|1000 0 1|1 1 999|1001 1001 64535'],
      ['0 65534 1\n1 100000 65535', '0 65534 1|65534 0 1|1 1 65533|65535 65535 1'],
      ['0 700000 1\n1 100000 65535', '0 65535 1|700000 0 1|1 1 65534'],
      ['0 1000 1\n1 100000 999', undefined],
      ['0 1000 1', undefined],
      ['0 0 4294967295', undefined],
    ] as const;
    for (const [map, expected] of cases) {
      const found = findKeptIds({ uidMap: map, gidMap: map });
      const rows = found && keptIdMap(found.user).map(({ inside, outside, count }) => `${inside} ${outside} ${count}`);
      t.equal(rows?.join('|'), expected, map);
    }
  },
);

const volume = `mkdir v; touch outside v/root v/user v/other; ln v/user v/hard; ln -s ../outside v/link
  chown 1000:100 v/user; chown 999:100 v/other; chmod 4755 v/root`;
const listOwners = "stat -c '%n %u:%g %a' outside v v/*";
const exchanged = `outside 0:0 644
v 1000:100 755
v/hard 0:0 644
v/link 1000:100 777
v/other 999:0 644
v/root 1000:100 4755
v/user 0:0 644
`;

t.test(
  "exchangeOwners swaps the ownership of a volume's files between root and the user exactly once, even when it resumes an interrupted attempt",
  asRoot,
  async (t) => {
    const firstStep = 'chown -h 65531:65531 v v/root v/link; chmod 4755 v/root';
    const secondStep = `${firstStep}; chown 0:0 v/user; chgrp 0 v/other`;
    const interruptions = [
      [undefined, ':'],
      ['1000 10', ':'],
      ['1000 1000 100 100\n', 'chown 65531:65531 v'],
      ['1000 1000 100 100\n+', `${firstStep}; chown 0:0 v/user`],
      ['1000 1000 100 100\n++', `${secondStep}; chown 1000:100 v`],
    ] as const;
    for (const [record, progress] of interruptions) {
      const { directory, sh } = openDirectory(t, `${volume}; mkdir .kept-ids; ${progress}`);
      if (record !== undefined) writeFileSync(join(directory, '.kept-ids/v'), record);
      await Promise.all([1, 2].map(() => exchangeOwners(join(directory, 'v'), ids)));
      t.equal(sh(listOwners), exchanged, JSON.stringify(record));
    }
  },
);

t.test(
  'packTree archives the same file owners before and after a volume is converted for Podman-style keep-id user mapping',
  asRoot,
  async (t) => {
    const { directory } = openDirectory(t, volume);
    const path = join(directory, 'v');
    const pack = () => buffer(packTree(path, signal));
    const list = async () => execFileSync('tar', ['--numeric-owner', '-tv'], { input: await pack(), encoding: 'utf8' });
    const before = await list();
    await exchangeOwners(path, ids);
    t.equal(await list(), before);
    await moveToTrash(path, '{}', 1);
    await recoverDirectory(join(directory, '.trash_1_v'), path);
    t.equal(await list(), before, 'also after the volume was in the trash');
    await purgeDirectory(path);
    t.equal(readExchangeRecord(path), undefined);
  },
);

t.test(
  "packTree archives a file owned by a very high host UID under a UID that the cluster's user namespace can map",
  asRoot,
  async (t) => {
    const { directory, sh } = openDirectory(t, 'mkdir v; touch v/root');
    const large = { own: 700_000, partner: 65_535 };
    await exchangeOwners(join(directory, 'v'), { user: large, group: large });
    sh('touch v/user');
    writeFileSync(join(directory, 'v.tar'), await buffer(packTree(join(directory, 'v'), signal)));
    t.match(sh('tar --numeric-owner -tvf v.tar'), / 0\/0 .*root\n.* 65535\/65535 .*user\n/);
  },
);

t.test(
  "packTree fails if exchangeOwners changes the owners of a volume's files while the volume is being archived",
  asRoot,
  async (t) => {
    const { directory } = openDirectory(t, volume);
    const chunks = packTree(join(directory, 'v'), signal);
    await chunks.next();
    await exchangeOwners(join(directory, 'v'), ids);
    await t.rejects(buffer(chunks), /owners were converted/);
  },
);

t.test(
  "exchangeOwners changes a file's owner even if the file's group is not mapped in the cluster's user namespace",
  asRoot,
  async (t) => {
    const { directory, sh } = openDirectory(t, 'mkdir v; touch v/root v/user; chgrp 70000 v/*; chown 1000 v/user');
    const module = JSON.stringify(new URL('../dist/container-files/kept-ids.js', import.meta.url));
    const program = `import(${module}).then((m) => m.exchangeOwners(process.cwd() + '/v', ${JSON.stringify(ids)}))`;
    // The child prints a line once it is in its user namespace, and then waits for a line that signals that the ID maps
    // are written.
    const script = 'echo; read -r line; exec "$0" -e "$1"';
    const child = spawn('unshare', ['--user', 'sh', '-c', script, process.execPath, program], { cwd: directory });
    await once(child.stdout, 'data');
    for (const map of ['uid_map', 'gid_map']) writeFileSync(`/proc/${child.pid}/${map}`, '0 0 65536');
    child.stdin.end('\n');
    const [messages] = await Promise.all([buffer(child.stderr), once(child, 'exit')]);
    t.equal(sh('stat -c %u v/root v/user'), '1000\n0\n', { messages: String(messages) });
  },
);

/**
 * Shell functions that set and print extended attributes in hex. They use Perl, because setfattr and getfattr may not
 * be installed.
 */
const attributeTools = String.raw`
set_attribute() { perl -e '($p, $n, $v) = @ARGV; $v = pack "H*", $v; exit !!syscall ${process.arch === 'arm64' ? 5 : 188}, $p, $n, $v, length $v, 0' "$@"; }
attribute() { perl -le '($p, $n) = @ARGV; $v = "\0" x 99; print unpack "H" . 2 * syscall(${process.arch === 'arm64' ? 8 : 191}, $p, $n, $v, 99), $v' "$@"; }
describe() { cd "$1"; stat -c '%u:%g %a' root; attribute root security.capability; attribute other system.posix_acl_access; attribute . system.posix_acl_default; }`;
/**
 * Returns a POSIX ACL attribute, in hex, with entries for one user and one group. Each ID is given as four
 * little-endian bytes in hex.
 */
const aclOf = (user: string, group: string): string =>
  `0200000001000600ffffffff02000600${user}04000400ffffffff08000400${group}10000600ffffffff20000400ffffffff`;
const [aclBefore, aclAfter] = [aclOf('e8030000', '00000000'), aclOf('00000000', '64000000')];
const netRaw = '0100000200200000000000000000000000000000';
const withAttributes = `${attributeTools}; ${volume}; set_attribute v/root security.capability ${netRaw}
  set_attribute v/other system.posix_acl_access ${aclBefore}; set_attribute v system.posix_acl_default ${aclBefore}`;
const attributesBefore = `0:0 4755\n${netRaw}\n${aclBefore}\n${aclBefore}\n`;
const attributesAfter = `1000:100 4755\n${netRaw}\n${aclAfter}\n${aclAfter}\n`;

t.test(
  'exchangeOwners swaps the user and group IDs in ACLs and keeps file capabilities, while packTree still archives the IDs from before the swap',
  asRoot,
  async (t) => {
    const { directory, sh } = openDirectory(t, `${withAttributes}; mkdir copy; seq 100000 > v/large`);
    await exchangeOwners(join(directory, 'v'), ids);
    t.equal(sh(`${attributeTools}; describe v`), attributesAfter);
    const unpacking = unpackTree(join(directory, 'copy'), signal);
    await unpacking.write(await buffer(packTree(join(directory, 'v'), signal)));
    await unpacking.finish();
    t.equal(sh(`${attributeTools}; cmp v/large copy/large; describe copy`), attributesBefore);
  },
);

t.test(
  "exchangeOwners restores a file's setuid bit and capabilities if an earlier run was killed right after its chown",
  asRoot,
  async (t) => {
    const { directory, sh } = openDirectory(t, withAttributes);
    const [path, record] = [join(directory, 'v'), join(directory, '.kept-ids/v')];
    await exchangeOwners(path, ids);
    // Simulate a kill during the last step of `exchangeOwners`. Remove that step from the file that records the
    // progress, and chown `v/root`, which clears its setuid bit and capabilities.
    writeFileSync(record, readFileSync(record, 'utf8').slice(0, -1));
    sh('chown 1000:100 v/root');
    await exchangeOwners(path, ids);
    t.equal(sh(`${attributeTools}; describe v`), attributesAfter);
  },
);

t.test(
  "exchangeOwners rolls back all ownership changes and removes its progress file if one file's owner cannot be changed",
  asRoot,
  async (t) => {
    const module = JSON.stringify(new URL('../dist/container-files/kept-ids.js', import.meta.url));
    const program = `import(${module}).then((m) => m.exchangeOwners(process.cwd() + '/v', ${JSON.stringify(ids)})).catch((e) => console.log(e.code, e.message))`;
    // A read-only mount on `v` makes the first step of `exchangeOwners` fail, and one on `v/user` makes the second step
    // fail.
    for (const path of ['v', 'v/user']) {
      const { directory, sh } = openDirectory(t, `${withAttributes}; rm v/hard`);
      const before = sh(listOwners);
      const script = `mount --bind -o ro ${path} ${path} && exec "$0" -e "$1"`;
      const args = ['--mount', 'sh', '-c', script, process.execPath, program];
      t.match(execFileSync('unshare', args, { cwd: directory, encoding: 'utf8' }), /^OWNERS_REFUSED failed to /);
      t.strictSame([sh(listOwners), sh(`${attributeTools}; describe v`)], [before, attributesBefore], path);
      t.equal(readExchangeRecord(join(directory, 'v')), undefined);
    }
  },
);

t.test(
  'visitSubordinateFiles removes only files that are owned by subordinate user IDs, and follows no symlink',
  asRoot,
  async (t) => {
    const { directory, sh } = openDirectory(
      t,
      `mkdir -p data/db data/mixed data/state outside; touch data/db/1 data/mixed/db data/state/volume outside/file
    ln -s ../../outside data/db/link; ln -s outside up; chown -hR 999 data outside; touch data/mixed/own`,
    );
    const files = { path: join(directory, 'data'), skipped: [join(directory, 'data/state')] };
    t.strictSame(await visitSubordinateFiles('count', files, signal), { matching: 6, others: 1 });
    t.match(await visitSubordinateFiles('remove', { ...files, uid: 5 }, signal), { matching: 0 });
    t.strictSame(await visitSubordinateFiles('remove', files, signal), { matching: 4, others: 3 });
    t.equal(
      sh("find data outside -printf '%p %U\\n' | sort"),
      'data 0\ndata/mixed 0\ndata/mixed/own 0\ndata/state 999\ndata/state/volume 999\noutside 999\noutside/file 999\n',
    );
    const astray = { path: join(directory, 'up/file'), skipped: [] };
    await t.rejects(visitSubordinateFiles('remove', astray, signal), /replaced by a symlink/);
    t.ok(existsSync(join(directory, 'outside/file')));
  },
);

t.test(
  'visitSubordinateFiles does not enter another mount, not even a bind mount of the same file system',
  asRoot,
  async (t) => {
    const { directory } = openDirectory(t, 'mkdir -p data/mount other; touch other/file; chown -R 999 other');
    const module = JSON.stringify(new URL('../dist/container-files/subordinate-files.js', import.meta.url));
    const program = `import(${module}).then((m) => m.visitSubordinateFiles('remove', { path: process.cwd() + '/data', skipped: [] }))`;
    const script = 'mount --bind other data/mount && exec "$0" -e "$1"';
    execFileSync('unshare', ['--mount', 'sh', '-c', script, process.execPath, program], { cwd: directory });
    t.strictSame(readdirSync(join(directory, 'other')), ['file']);
  },
);
