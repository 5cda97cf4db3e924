/**
 * Tests the image builder without RUN: the Dockerfile language, the build cache, and that nothing outside the build
 * context is read or written.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, readdirSync, renameSync, symlinkSync, existsSync, truncateSync, utimesSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { pruneBuildCache } from '@flotilla/oci/build';
import t from 'tap';
import { writeFiles } from '../support/build-files.ts';
import { type BuildResult, openBuilder } from '../support/builder.ts';
import { damage } from '../support/library.ts';
import { packTar } from '../support/image-bench.ts';

const textsOf = ({ files }: BuildResult): string => [...files.values()].map(({ text }) => text).join();

t.test(
  'the image builder builds Dockerfiles without RUN, caches their steps and stays inside the build context',
  async (t) => {
    const { build, directory, library, newContext } = await openBuilder(t);
    const outside = join(directory, 'outside');
    writeFiles(outside, { canary: 'CANARY' });

    await t.test('an unsupported or invalid Dockerfile instruction fails the build with its line number', async (t) => {
      const failures = {
        'FETCH x': /unknown instruction: FETCH/,
        'COPY --bogus a b': /COPY --bogus is not supported/,
        'RUN --security=insecure true': /RUN --security is not supported/,
        'RUN --network=host true': /--network=host is not supported/,
        'RUN --mount=type=other true': /type=other is not supported/,
        'RUN --mount=type=ssh,required true': /forwarding an SSH agent is not supported/,
        'RUN --mount=type=cache,target=/c,from=x true': /option "from" of --mount=type=cache/,
        'RUN --mount=type=cache,target=/c,source=part true': /option "source" of --mount=type=cache/,
        'RUN --mount=type=secret,id=a,required true': /secret a: not found/,
        'RUN <<EOF': /no line ends the here-document EOF/,
        'ADD https://example.com/a.git /': /Git repositories are not supported/,
        'COPY --chmod=u+q Dockerfile /': /must be a mode such as/,
        [`ENV A=${'${A:-'.repeat(5000)}`]: /nested too deeply/,
        [`ENV A=${'${PATH//?/$PATH}'.repeat(50)}`]: /expand to more than/,
        'COPY --chown=nobody Dockerfile /': /"nobody"/,
        'COPY missing /': /"missing" not found in the build context/,
        'COPY Dockerfile .wh.bin /file': /more than one source/,
        'COPY .wh.bin /': /cannot begin with \.wh\./,
        'COPY Dockerfile /etc/passwd/x': /\/etc\/passwd is not a directory/,
        'COPY --from=first / /': /circular dependency/,
        'FROM --platform=linux/s390x base': /platform linux\/s390x is not supported/,
        'WORKDIR ${B:?give B}': /B: give B/,
        'ENV A="open': /missing "/,
        'EXPOSE http': /invalid port/,
        'STOPSIGNAL SIGNOPE': /invalid signal/,
        'HEALTHCHECK --interval=5 CMD true': /must be a duration/,
        'ONBUILD FROM base': /not allowed as an ONBUILD trigger/,
      };
      for (const [line, message] of Object.entries(failures)) {
        const building = build({ Dockerfile: `FROM base AS first\n# comment\n${line}\n`, '.wh.bin': '' });
        await t.rejects(building, { code: 'BUILD_FAILED', message }, line);
        await t.rejects(building, { message: /Dockerfile:3: / });
      }
      await t.rejects(build({ Dockerfile: '# syntax=other/frontend\nFROM base' }), { message: /:1: the directive/ });
      const blocking = newContext({});
      execFileSync('mkfifo', [join(blocking, '.dockerignore')]);
      await t.rejects(build(blocking, { dockerfileText: 'FROM base' }), { message: /not a regular file/ });
      await t.rejects(build({ Dockerfile: 'FROM base AS a' }, { target: 'b' }), { message: /named stages are: a$/ });
      t.equal(library.find('built'), undefined);
    });

    await t.test('the builder supports variable substitution, the escape directive and here-documents', async (t) => {
      const { config, files, output } = await build(
        {
          Dockerfile: [
            '# escape=`',
            'FROM scratch',
            'ARG P=a/b.c/d.e E=',
            'LABEL short=${P#*/} long=${P##*/} end=${P%.*} all=${P%%.*} first=${P/./-} every=${P//./-} `',
            '  unset=${U-u}${E-e} empty=${E:-${P:+set}} path=c:\\dir quoted="`"$E`$"',
            'EXPOSE 7-8/UDP',
            'SHELL ["bash", "-c"]',
            'CMD run it',
            'COPY <<-one <<"two" /',
            '\t"$P" \\$P \\n',
            '\tone',
            '$P',
            'two',
          ].join('\r\n'),
        },
        { args: { TYPO: '1' } },
      );
      const [patterns, others] = [
        { short: 'b.c/d.e', long: 'd.e', end: 'a/b.c/d', all: 'a/b', first: 'a/b-c/d.e', every: 'a/b-c/d-e' },
        { unset: 'u', empty: 'set', path: 'c:\\dir', quoted: '"$' },
      ];
      t.strictSame(config['Labels'], { ...patterns, ...others });
      t.strictSame([files.get('/one')?.text, files.get('/two')?.text], ['"a/b.c/d.e" $P \\n\n', '$P\n']);
      t.match(config, { ExposedPorts: { '7/udp': {}, '8/udp': {} }, Cmd: ['bash', '-c', 'run it'] });
      t.match(output, /WARNING: the Dockerfile has no ARG TYPO/);
    });

    await t.test(
      'the builder supports common idioms of public Dockerfiles, such as --chmod, --parents and .dockerignore exceptions',
      async (t) => {
        const { config, files, output } = await build({
          Dockerfile: `# check=error=true
FROM scratch AS parent
ENV VERSION=env LATER=env
ARG VERSION=arg LATER=arg
FROM parent
ENV LATER=last
ADD --chown=5:6 a.tar /
COPY --exclude=dir private /excluded
LABEL seen="$VERSION $LATER"
EXPOSE 8080:80 127.0.0.1:53:53/udp
COPY --chmod=+x go.mod /executable
COPY --chmod=u=rwX,go=rX private /opened
COPY --chmod=770 private /new/shared
COPY --parents **/main.go /go/`,
          '.dockerignore': '**\r!**/*.go\n!go.mod\n!private\n!linked\n!a.tar',
          'a.tar': await packTar([{ name: 'packed', text: '', mode: 0o644 }]),
          'go.mod': { text: '', mode: 0o640 },
          'private/dir/key': { text: '', mode: 0o600 },
          'cmd/deep/er/main.go': '',
          linked: { link: 'cmd' },
        });
        t.match(output, /WARNING: .*Dockerfile:1: .*no checks/);
        t.strictSame(
          [config['Labels'], config['ExposedPorts']],
          [{ seen: 'arg last' }, { '80/tcp': {}, '53/udp': {} }],
        );
        t.strictSame(
          ['/executable', '/opened/dir', '/opened/dir/key', '/new', '/new/shared'].map((path) => files.get(path)?.kind),
          ['file 751 0:0', 'directory 755 0:0', 'file 644 0:0', 'directory 755 0:0', 'directory 770 0:0'],
        );
        t.strictSame([files.get('/packed')?.kind, files.has('/excluded/dir')], ['file 644 5:6', false]);
        t.strictSame(
          [...files.keys()].filter((path) => path.endsWith('.go')),
          ['/go/cmd/deep/er/main.go'],
        );
      },
    );

    await t.test(
      'wildcard patterns in a build do not take exponential time, and a long build can be interrupted',
      async (t) => {
        const [stars, name, loop] = [`${'*a'.repeat(12)}b`, 'a'.repeat(200), { link: '/' }];
        const Dockerfile = `FROM scratch\nARG A=${name}\nENV B=\${A##${stars}}\nCOPY ${stars} ${'*/l1/'.repeat(20)}x . /`;
        const { files } = await build({ Dockerfile, '.dockerignore': stars, [name]: '', l1: loop, l2: loop, l3: loop });
        t.ok(files.has(`/${name}`));
        const stop = new AbortController();
        const onLine = (line: string): void => void (line.includes('DONE') && setImmediate(() => stop.abort()));
        const building = build(
          { Dockerfile: `FROM base\n${'LABEL a=b\n'.repeat(100)}` },
          { signal: stop.signal, onLine },
        );
        await t.rejects(building, { message: /interrupted$/ });
      },
    );

    await t.test('the builder caches steps by file content and mode, not by modification time', async (t) => {
      const context = newContext({ Dockerfile: 'FROM base\nCOPY a /\nCOPY dir /dir', a: 'a', 'dir/b': 'b', other: '' });
      const cached = ({ output }: BuildResult): number => output.split('CACHED').length - 1;
      const first = await build(context);
      utimesSync(join(context, 'a'), 1, 1);
      writeFiles(context, { other: 'changed' });
      const second = await build(context);
      t.strictSame([cached(first), cached(second), second.id], [0, 2, first.id]);
      writeFiles(context, { 'dir/b': 'c' });
      const third = await build(context);
      t.strictSame([cached(third), third.files.get('/dir/b')?.text], [1, 'c']);
      writeFiles(context, { a: { text: 'a', mode: 0o700 } });
      t.equal(cached(await build(context)), 0, 'a mode counts, and so do the layers below');
      t.equal(cached(await build(context, { noCache: true })), 0);
      await library.remove('built');
      t.equal(cached(await build(context)), 0, 'a step whose layer was collected runs again');
      // Simulate the scratch directory that a killed build leaves behind.
      writeFiles(directory, { 'images/build/scratch-draft-0-0-a/file': '' });
      await pruneBuildCache(library.store);
      t.equal(cached(await build(context)), 0);
    });

    await t.test(
      'a build removes old cache mounts, and removes unused layers once they exceed the size limit',
      async (t) => {
        const [layer, mount] = [library.store.blobPath('sha256:0'), join(directory, 'images/build/mounts/old')];
        writeFiles(directory, { 'images/blobs/sha256/0': '', 'images/build/mounts/old/file': '' });
        await build(newContext({ Dockerfile: 'FROM base\nENV A=1' }));
        t.strictSame([layer, mount].map(existsSync), [true, true]);
        truncateSync(layer, 3e9);
        utimesSync(mount, 1, 1);
        await build(newContext({ Dockerfile: 'FROM base\nENV A=2' }));
        t.strictSame([layer, mount].map(existsSync), [false, false]);
      },
    );

    await t.test('no symlink in the build context gives access to files outside the context', async (t) => {
      const files = {
        absolute: { link: outside },
        relative: { link: '../outside' },
        file: { link: `${outside}/canary` },
      };
      for (const source of ['absolute/canary', 'relative/canary', 'file', '../outside/canary', '/etc/passwd']) {
        for (const line of [`COPY ${source} /x`, `ADD ${source} /x`, `RUN --mount=source=${source},target=/x true`])
          await t.rejects(build({ ...files, Dockerfile: `FROM base\n${line}` }), { message: /not found/ }, line);
      }
      const image = await build({ ...files, Dockerfile: 'FROM scratch\nCOPY . /all\nCOPY */canary fil? /matches/' });
      t.match(image.files.get('/all/absolute'), { kind: /^symlink/, text: outside });
      t.notMatch(textsOf(image), 'CANARY');
      await t.rejects(build({ Dockerfile: files.file }), { message: /leads out of the build context/ });
      const ignored = { '.dockerignore': 'private', private: 'x', link: { link: 'private' } };
      await t.rejects(build({ ...ignored, Dockerfile: 'FROM base\nCOPY link /' }), { message: /not found/ });
    });

    await t.test('a build fails if a directory of the context is replaced by a symlink while it runs', async (t) => {
      const context = newContext({ Dockerfile: 'FROM scratch\nCOPY dir/canary /', 'dir/canary': 'inside' });
      const onLine = (line: string): void => {
        if (!line.includes('COPY')) return;
        renameSync(join(context, 'dir'), join(context, 'old'));
        symlinkSync(outside, join(context, 'dir'));
      };
      await t.rejects(build(context, { onLine }), { message: /has changed during the build/ });
    });

    await t.test(
      'symlinks in build stages and in added archives resolve inside the image, never on the host',
      async (t) => {
        const files = {
          link: { link: outside },
          'evil.tar': await packTar([
            { name: 'out', type: 'symlink', linkname: outside },
            { name: 'out/through', text: 'x' },
            { name: `../../../../../..${outside}/dots`, text: 'x' },
          ]),
          'hard.tar': await packTar([{ name: 'hard', type: 'link', linkname: `${outside}/canary` }]),
        };
        const first =
          'FROM scratch AS first\nCOPY . /\nADD evil.tar /\nCOPY hard.tar /link/copied\nWORKDIR /out/made\n';
        const image = await build({ ...files, Dockerfile: first });
        for (const name of ['through', 'dots', 'copied', 'made']) t.ok(image.files.has(`${outside}/${name}`), name);
        t.strictSame(readdirSync(outside), ['canary']);
        for (const path of ['/link/canary', '/out/canary']) {
          const Dockerfile = `${first}FROM scratch\nCOPY --from=first ${path} /`;
          await t.rejects(build({ ...files, Dockerfile }), { message: /not found in first/ });
        }
        await t.rejects(build({ ...files, Dockerfile: 'FROM base\nADD hard.tar /' }), { message: /has no target/ });
      },
    );

    await t.test('COPY and ADD refuse a file whose content equals a build secret', async (t) => {
      const secrets = { t: Buffer.from('sesame') };
      const message = /token would bring the secret "t"/;
      const context = newContext({ Dockerfile: 'FROM base\nCOPY . /', token: 'sesame' });
      await t.rejects(build(context, { secrets }), { message });
      await build(context);
      await t.rejects(build(context, { secrets }), { message }, 'nor does it come from the cache');
      const packed = {
        Dockerfile: 'FROM base\nADD a.tar /',
        'a.tar': await packTar([{ name: 'token', text: 'sesame' }]),
      };
      await t.rejects(build(packed, { secrets }), { message });
    });

    await t.test(
      "COPY never includes a cluster's state directory, even if .dockerignore has an exception for it",
      async (t) => {
        const files = {
          '.flotilla/ca.key': 'CANARY',
          '.local/state/flotilla/ca.key': 'CANARY',
          'sub/.flotilla/ca.key': 'CANARY',
          '.dockerignore': '!**/*.key',
        };
        t.notMatch(textsOf(await build({ ...files, Dockerfile: 'FROM scratch\nCOPY . /' })), 'CANARY');
      },
    );

    await t.test('ADD downloads a URL, follows redirects and verifies --checksum', async (t) => {
      const server = createServer(({ url }, response) => {
        if (url === '/moved/file') response.writeHead(302, { location: '/file' }).end();
        else response.writeHead(url === '/file' ? 200 : 404).end('abc');
      });
      t.teardown(() => server.close().closeAllConnections());
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      const add = (words: string) => build({ Dockerfile: `FROM scratch\nADD ${words} /to/` });
      const checksum = '--checksum=sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad';
      t.strictSame((await add(`${checksum} ${origin}/moved/file`)).files.get('/to/file'), {
        kind: 'file 600 0:0',
        text: 'abc',
      });
      await t.rejects(add(`${checksum.replace('ba', '00')} ${origin}/file`), { message: /digest mismatch/ });
      await t.rejects(add(`${origin}/missing`), { message: /status 404/ });
      await t.rejects(add('http://169.254.169.254/metadata'), { message: /link-local/ });
    });

    t.strictSame(
      readdirSync(join(directory, 'images/build')).toSorted(),
      ['listings', 'mounts', 'steps'],
      'nothing is left',
    );
  },
);

t.test('a build makes a damaged layer of its cache again, and does not build on a damaged base image', async (t) => {
  const builder = await openBuilder(t);
  const context = builder.newContext({ Dockerfile: 'FROM base\nCOPY file /', file: 'text' });
  const [base = '', copied = ''] = (await builder.build(context)).layers;
  const sound = readFileSync(copied);
  damage(copied);
  await builder.build(context);
  t.strictSame(readFileSync(copied), sound);
  damage(base);
  await t.rejects(builder.build(context), /the image base/);
});
