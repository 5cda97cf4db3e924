/**
 * Tests the Dockerfile instruction RUN, which executes in the sandbox. When started as root, this file runs itself
 * again as an ordinary user, with and without subordinate ids.
 */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { hasOtherUsers, isRoot, plainUser, runAgain, userWithRange } from '@flotilla/runtime/test/support/other-users';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { writeFiles } from '@flotilla/oci/test/support/build-files';
import t from 'tap';
import { missingTools } from '../../support/tools.ts';
import { aptProject } from './apt.ts';
import { expectedOwners, ownersDockerfile } from './owners.ts';
import { openBuilder } from './projects.ts';

await t.test(
  'the image builder executes RUN instructions in a sandbox',
  { skip: whereAllowed.skip || missingTools('busybox', 'nft') },
  async (t) => {
    const { build, directory, newContext } = await openBuilder(t);

    await t.test('a RUN command is isolated from the host in the same way as a pod', async (t) => {
      const server = createServer((_, response) => response.end('loopback'));
      t.teardown(() => void server.close());
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const { port } = server.address() as AddressInfo;
      writeFiles(directory, { canary: 'CANARY' });
      process.env['CANARY'] = 'CANARY';
      const { files, output } = await build({
        '.dockerignore': 'ignored',
        ignored: 'CANARY',
        out: { link: join(directory, 'canary') },
        Dockerfile: `FROM base
RUN --mount=target=/context,rw <<'EOF'
grep -E '^(CapEff|Seccomp):' /proc/self/status >/status
echo $$ $(hostname) >/identity
{ env; cat "${directory}/canary" /context/out /context/ignored "/proc/1/root${directory}/canary"; } >/seen 2>/dev/null
attempt() { "$@" >/dev/null 2>&1 && echo "$1" >>/allowed; }
attempt mount -t tmpfs none /tmp
attempt unshare -U id
mknod /tmp/disk c 1 3 2>/dev/null && attempt cat /tmp/disk
attempt sh -c 'echo 1 >/proc/sys/kernel/domainname'
for host in 127.0.0.1 10.243.0.1; do attempt wget -O- http://$host:${port}/; done
nslookup -type=a localhost | grep -c 127.0.0.1 >/resolved
touch /context/written; rm -f /tmp/disk
sleep 1000 &
echo to stderr >/dev/stderr
EOF
RUN --network=none <<EOF
#!/bin/sh
ip -o link >/links
EOF`,
      });
      t.match(files.get('/status')?.text, /^CapEff:\s00000000a80425fb\nSeccomp:\s2\n$/);
      // Without other users, PID 1 is the process that emulates them.
      t.equal(files.get('/identity')?.text, `${hasOtherUsers ? 1 : 2} build\n`);
      t.match(files.get('/seen')?.text, /^PATH=/m);
      t.notMatch(files.get('/seen')?.text, 'CANARY');
      t.equal(files.get('/allowed'), undefined);
      t.equal(files.get('/resolved')?.text, '1\n');
      t.match(files.get('/links')?.text, /^1: lo: .*UP/);
      t.notMatch(files.get('/links')?.text, 'eth0');
      t.match(output, /^#2 \d+\.\d{3} to stderr$/m);
      for (const path of ['/context', '/proc', '/dev', '/etc/hosts', '/etc/resolv.conf'])
        t.notOk(files.has(path), path);
    });

    await t.test(
      "a RUN command that replaces a mount point's parent with a symlink cannot make the builder remove a host file",
      async (t) => {
        const outside = join(directory, 'beyond');
        writeFiles(outside, { point: '' });
        const { files } = await build({
          Dockerfile: `FROM base
RUN --mount=source=Dockerfile,target=/way/point mv /way /moved && ln -s "${outside}" /way`,
        });
        t.match(files.get('/way'), { kind: /^symlink/, text: outside });
        t.same(readdirSync(outside), ['point']);
      },
    );

    await t.test('a secret that is mounted for RUN is never written to a layer or to the build cache', async (t) => {
      const context = newContext({
        Dockerfile: `FROM base
USER web
RUN --mount=type=secret,id=token,uid=101 --mount=type=secret,id=token,env=TOKEN \\
    --mount=type=secret,id=token,target=/var/run/deep/er,mode=0444 --mount=type=secret,id=absent \\
    test "$TOKEN" = "$(cat /run/secrets/token)" && test -r /run/deep/er && test ! -e /run/secrets/absent && \\
    echo \${#TOKEN} \${#HTTP_PROXY} >/tmp/length && echo running`,
      });
      const search = (): string => spawnSync('grep', ['-rls', 'sesame', directory], { encoding: 'utf8' }).stdout;
      const found: string[] = [];
      const onLine = (line: string): void => void (line.endsWith(' running') && found.push(search()));
      const options = { args: { HTTP_PROXY: 'http://me:sesame@proxy' }, network: 'none' } as const;
      const { files, id } = await build(context, {
        ...options,
        secrets: { token: Buffer.from('open sesame') },
        onLine,
      });
      t.equal(files.get('/tmp/length')?.text, '11 22\n');
      t.strictSame(
        [...files.keys()].filter((path) => path.startsWith('/run/')),
        [],
      );
      t.strictSame([...new Set([...found, search()])], [''], 'it is never on disk');
      t.equal((await build(context, { ...options, secrets: { token: Buffer.from('other') } })).id, id);
    });

    await t.test(
      'RUN preserves file owners and removals in its layer, and keeps cache mounts out of the image',
      async (t) => {
        const { files } = await build(
          {
            file: 'text',
            Dockerfile: `FROM base AS first
COPY --chown=7:8 --chmod=600 file /private
RUN --mount=type=cache,target=/var/cache/x,sharing=locked echo kept >/var/cache/x/f && touch /given && chown 5:6 /given \\
 && rm -r /var/old /bin/nc /bin/dd && mkdir /var/old && su web -c 'echo switched'
USER web
RUN --mount=type=cache,target=/var/cache/x,sharing=locked cat /var/cache/x/f >/home/web/own
COPY --from=base /var/old/b /var/old/
FROM first
COPY --from=first /private /copied`,
          },
          { network: 'none' },
        );
        const kinds = ['/copied', '/given', '/home/web', '/home/web/own'].map((path) => files.get(path)?.kind);
        t.strictSame(kinds, ['file 600 7:8', 'file 644 5:6', 'directory 750 101:102', 'file 644 101:102']);
        t.equal(files.get('/home/web/own')?.text, 'kept\n');
        for (const path of ['/var/old/a', '/bin/nc', '/bin/dd', '/var/cache']) t.notOk(files.has(path), path);
      },
    );

    await t.test('RUN gives files the same owners with and without subordinate ids', async (t) => {
      const { files } = await build({ file: 'text', Dockerfile: ownersDockerfile }, { network: 'none' });
      const owners = Object.keys(expectedOwners).map((path) => [
        path,
        /\d+:\d+/.exec(files.get(path)?.kind ?? '')?.[0],
      ]);
      t.strictSame(Object.fromEntries(owners), expectedOwners);
      t.strictSame(
        [files.get('/o/seen')?.text, files.get('/o/open/id')?.text, files.get('/o/setuid')?.kind],
        ['7:8\n5:6\n0:0\n', '101\n', 'file 755 5:0'],
      );
    });

    await t.test(
      'RUN can install a package with apt-get',
      { skip: fullSizeOnly.skip || missingTools('apt-get') },
      async (t) => {
        const { files } = await build(aptProject(), { network: 'none' });
        t.equal(files.get('/opt/hello')?.kind, 'file 644 101:50');
      },
    );

    await t.test(
      'a failed RUN reports its Dockerfile line, and interrupting the build stops the running command',
      async (t) => {
        const run = (command: string, options = {}) =>
          build({ Dockerfile: `FROM base\nRUN ${command}` }, { network: 'none', ...options });
        await t.rejects(run('exit 3'), { message: /Dockerfile:2: RUN exit 3: .*exit code 3$/ });
        const widths: number[] = [];
        const measure = (line: string): void => void widths.push(line.length);
        const whiteout = run('head -c 200000 /dev/zero; touch /bin/.wh.ls', { onLine: measure });
        await t.rejects(whiteout, { message: /cannot begin with \.wh\./ });
        t.ok(Math.max(...widths) < 100_000, 'an endless line is split');
        await t.rejects(run('["missing"]'), { message: /Dockerfile:2: .*executable file not found/ });
        const stop = new AbortController();
        const onLine = (line: string): void => void (line.endsWith(' started') && stop.abort());
        await t.rejects(run('echo started; sleep 1000', { signal: stop.signal, onLine }), { message: /interrupted$/ });
      },
    );
  },
);

if (isRoot) {
  await runAgain(import.meta.url, plainUser());
  // Only a full-size test run repeats this file as a user with subordinate ids, because in CI
  // `sandbox-cluster.long.test.ts` already builds images as such a user.
  const user = userWithRange();
  await runAgain(import.meta.url, { ...user, skip: fullSizeOnly.skip || user.skip });
}
