/** Tests how the Dockerfile instructions other than RUN change an image, and what a build prints. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, statSync, utimesSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { createManualClock } from '@flotilla/base';
import { describeFailure } from '@flotilla/base/test/support/bench';
import { pruneBuildCache } from '@flotilla/oci/build';
import { listArchive } from '../../dist/build/files/archives.js';
import { createProgress } from '../../dist/build/progress.js';
import { checkPlatform } from '../../dist/build/stages.js';
import { type Files, writeFiles } from '../support/build-files.ts';
import { type BuildResult, explainFailure, openBuilder } from '../support/builder.ts';
import { packTar } from '../support/image-bench.ts';
import { architecture, createImage } from '../support/library.ts';

const { build, add, library, directory, provided, list, newContext } = await openBuilder(t);
const defaultPath = 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
const now = '2026-01-01T00:00:00.000Z';
const describeFiles = ({ files }: BuildResult, below = '/') =>
  [...files]
    .flatMap(([path, { kind, text }]) => (path.startsWith(below) ? `${path} ${kind} ${text}`.trim() : []))
    .toSorted();

t.test('each Dockerfile instruction sets its field of the image config as Docker does', async (t) => {
  const Dockerfile = `FROM scratch
MAINTAINER Alice <a@example.com>
ENV A=1 B="two words" EMPTY=
ENV OLD  some  $A text
ENV A=2 C=$A
LABEL "a.b"=c given=old
LABEL legacy some text
EXPOSE 80  9-10/SCTP
EXPOSE $EMPTY 65535/tcp
VOLUME /a /$A
VOLUME ["/b c"]
USER web:$A
STOPSIGNAL TERM
STOPSIGNAL SIG\${NONE:-TERM}
CMD ["--flag"]
ENTRYPOINT run it
HEALTHCHECK --interval=1m --timeout=1.5s --start-period=0s --start-interval=2ms --retries=$A cmd  curl -f /
ONBUILD USER a
ONBUILD COPY <<X /
text
X`;
  const { config, document } = await build({ Dockerfile }, { labels: { given: 'new' } });
  t.strictSame(config, {
    WorkingDir: '/',
    Env: [defaultPath, 'A=2', 'B=two words', 'EMPTY=', 'OLD=some  1 text', 'C=1'],
    Labels: { 'a.b': 'c', given: 'new', legacy: 'some text' },
    ExposedPorts: { '80/tcp': {}, '9/sctp': {}, '10/sctp': {}, '65535/tcp': {} },
    Volumes: { '/a': {}, '/2': {}, '/b c': {} },
    User: 'web:2',
    StopSignal: 'SIGTERM',
    Cmd: ['--flag'],
    Entrypoint: ['/bin/sh', '-c', 'run it'],
    Healthcheck: {
      Test: ['CMD-SHELL', 'curl -f /'],
      Interval: 6e10,
      Timeout: 15e8,
      StartPeriod: 0,
      StartInterval: 2e6,
      Retries: 2,
    },
    OnBuild: ['USER a', 'COPY <<X /\ntext\nX'],
  });
  t.equal(document['author'], 'Alice <a@example.com>');
  for (const [text, Test] of Object.entries({ none: ['NONE'], 'CMD ["none", "x"]': ['CMD', 'none', 'x'] }))
    t.strictSame((await build({ Dockerfile: `FROM scratch\nHEALTHCHECK ${text}` })).config, {
      WorkingDir: '/',
      Env: [defaultPath],
      Healthcheck: { Test },
    });
});

t.test('an invalid Dockerfile instruction fails the build with a message that explains the problem', async (t) => {
  const cases = {
    'SHELL bash -c': 'SHELL needs the JSON form, as in SHELL ["/bin/bash", "-c"]',
    'SHELL []': 'SHELL needs the JSON form, as in SHELL ["/bin/bash", "-c"]',
    'USER a b': 'USER takes one argument',
    'VOLUME /a $NONE': 'VOLUME needs a path',
    'ENV A': 'ENV needs NAME=VALUE, not "A"',
    'LABEL a=1 =2': 'LABEL needs NAME=VALUE, not ""',
    'EXPOSE 9-8': 'invalid port: 9-8',
    'EXPOSE 65536': 'invalid port: 65536',
    'EXPOSE 80/http': 'invalid port: 80/http',
    'STOPSIGNAL XTERM': 'invalid signal: XTERM',
    'HEALTHCHECK run cmd none': 'write HEALTHCHECK CMD COMMAND, or HEALTHCHECK NONE',
    'HEALTHCHECK --timeout=-1s CMD a': '--timeout must be a duration such as 30s, not "-1s"',
    'HEALTHCHECK --retries=x CMD a': '--retries must be a number, not "x"',
    'ONBUILD MAINTAINER a': 'MAINTAINER is not allowed as an ONBUILD trigger',
    'ONBUILD ONBUILD USER a': 'ONBUILD is not allowed as an ONBUILD trigger',
    'COPY file': 'COPY needs a source and a destination',
    'COPY --link=yes file /': '--link must be true or false, not "yes"',
    'COPY http://example.com/a /': 'the source of COPY cannot be a URL: use ADD',
    'ADD git@example.com:a /': 'Git repositories are not supported as sources: use RUN git clone',
    'ADD ssh://example.com/a /': 'Git repositories are not supported as sources: use RUN git clone',
    'ADD http://example.com/a.git#main /': 'Git repositories are not supported as sources: use RUN git clone',
    'ADD http://[ /': 'invalid URL: http://[',
    'ADD --checksum=sha256:0 file /': '--checksum needs a URL as the source',
    'COPY a/git@b /': '"a/git@b" not found in the build context, or excluded by .dockerignore',
    'COPY a/http://b /': '"a/http://b" not found in the build context, or excluded by .dockerignore',
    'COPY tree /': 'cannot copy to non-directory: /old/file',
    'COPY root /': 'cannot copy to non-directory: /lib, a symlink to usr/lib',
    'COPY --from=absent a /': 'the image absent was removed during the build',
  };
  const context = newContext({ file: '', 'tree/old/file/below': '', 'root/lib/new': '' });
  for (const [line, reason] of Object.entries(cases))
    t.equal(await explainFailure(build(context, { dockerfileText: `FROM base\n${line}` }), line), reason);
  await t.rejects(build(context, { dockerfileText: 'FROM base\nCOPY file <<A\nA' }), {
    message: /needs a source and a destination$/,
  });
});

t.test("a build stage inherits its base image's config and history, and runs its ONBUILD triggers", async (t) => {
  const inherited = {
    Env: ['PATH=/opt', 'BARE'],
    Cmd: ['old'],
    User: null,
    Hostname: 'kept',
    OnBuild: ['COPY file /a\\ b', 'LABEL a=$PATH'],
  };
  const history = [{ created_by: 'earlier' }];
  const document = { history, author: 'Bob', created: '2020-01-01T00:00:00Z', architecture: '' };
  await add(
    'example.com/parent:1',
    await createImage({ layers: [[{ name: 'x' }]], gzip: true, config: inherited, document }),
  );
  const built = await build(
    { Dockerfile: 'FROM example.com/parent:1\nENTRYPOINT ["new"]\nENV B=b', file: 'text' },
    { pull: true },
  );
  t.strictSame(built.config, {
    Env: ['PATH=/opt', 'BARE=', 'B=b'],
    Hostname: 'kept',
    Labels: { a: '/opt' },
    Entrypoint: ['new'],
  });
  const empty = (created_by: string) => ({ created: now, created_by, empty_layer: true });
  const steps = [
    { created: now, created_by: 'COPY file /a\\ b' },
    ...['LABEL a=$PATH', 'ENTRYPOINT ["new"]', 'ENV B=b'].map(empty),
  ];
  t.strictSame(built.document['history'], [...history, ...steps]);
  t.hasStrict(built.document, { author: 'Bob', created: now, architecture, rootfs: { type: 'layers' } });
  t.strictSame([provided.at(-1), built.files.get('/a b')?.text], ['example.com/parent:1 (pull)', 'text']);
  const layers = library.find('built')?.stored.manifest.layers;
  t.strictSame(
    layers?.map(({ mediaType }) => mediaType.split('.').at(-1)),
    ['tar+gzip', 'tar'],
  );
  await t.rejects(build({ Dockerfile: '\nFROM example.com/parent:1' }), {
    message: /Dockerfile:2 \(ONBUILD\): COPY file/,
  });

  await add(
    'example.com/dated:1',
    await createImage({ layers: [[]], document: { history: [], author: 5, created: document.created } }),
  );
  const { history: padded, author, created } = (await build({ Dockerfile: 'FROM example.com/dated:1' })).document;
  t.strictSame([padded, author, created], [[{}], undefined, document.created]);
  await add('example.com/foreign:1', await createImage({ document: { architecture: 'mips' } }));
  await t.rejects(build({ Dockerfile: 'FROM example.com/foreign:1' }), {
    message: `the image is for mips, but this machine builds for ${architecture}`,
  });
});

t.test('a global ARG is visible in FROM, and within a stage only after the stage declares it with ARG', async (t) => {
  const Dockerfile = `ARG NAME=scr GIVEN=default UNSET
ARG BASE=\${NAME}atch
FROM --platform=$BUILDPLATFORM $BASE
LABEL before=\${NAME-unset}
ARG NAME GIVEN UNSET BASE=own TARGETOS TARGETARCH BUILDPLATFORM TARGETVARIANT LOCAL=default
LABEL seen="$NAME $GIVEN \${UNSET-unset} $BASE $LOCAL" platform="$TARGETOS $TARGETARCH $BUILDPLATFORM [\${TARGETVARIANT-unset}]"
ENV ENV_ONLY=1`;
  const args = { GIVEN: 'given', LOCAL: 'local', ENV_ONLY: 'x', HTTPS_PROXY: 'p', MY_HTTP_PROXY: 'p' };
  const { config, output } = await build({ Dockerfile }, { args });
  const platform = `${process.platform} ${architecture} ${process.platform}/${architecture} []`;
  t.strictSame(config, {
    WorkingDir: '/',
    Env: [defaultPath, 'ENV_ONLY=1'],
    Labels: { before: 'unset', seen: 'scr given unset own local', platform },
  });
  t.strictSame(
    output.match(/^WARNING.*/gm),
    ['ENV_ONLY', 'MY_HTTP_PROXY'].map((name) => `WARNING: the Dockerfile has no ARG ${name}`),
  );
});

t.test('the builder builds only the stages that the target needs, each once, and prints every step', async (t) => {
  const Dockerfile = `FROM base AS Tools
COPY file /tool
FROM absent AS unused
FROM tools
WORKDIR /etc
FROM scratch AS final
COPY --from=TOOLS /tool /one
COPY --from=2 /tool /two
FROM absent`;
  provided.length = 0;
  const built = await build({ Dockerfile, file: 'shown' }, { target: 'FINAL', tags: ['a', 'example.com/b:1'] });
  t.strictSame([built.names, provided], [['docker.io/library/a:latest', 'example.com/b:1'], ['base']]);
  t.strictSame(describeFiles(built), ['/one file 644 0:0 shown', '/two file 644 0:0 shown']);
  const titles = ['FROM base', '[tools 1/1] COPY file /tool', '[final 1/2] COPY --from=TOOLS /tool /one'];
  const steps = [...titles, '[stage-2 1/1] WORKDIR /etc', '[final 2/2] COPY --from=2 /tool /two'];
  const exported = [`writing image ${built.id}`, ...built.names.map((name) => `naming to ${name}`)];
  t.strictSame(built.output.split('\n'), [
    ...steps.flatMap((title, index) => [`#${index + 1} ${title}`, `#${index + 1} DONE 0.0s`, '']),
    '#6 exporting to image',
    ...exported.map((line) => `#6 0.000 ${line}`),
    '#6 DONE 0.0s',
    '',
  ]);
  const { image, stored } = library.find('a') ?? {};
  const sizes = [stored?.manifest.config, ...(stored?.manifest.layers ?? [])].map((blob) => blob?.size ?? 0);
  t.hasStrict(image, { isLocal: true, size: sizes.reduce((sum, size) => sum + size) });
  const untagged = await build({ Dockerfile: 'FROM scratch\nWORKDIR /a' }, { tags: [] });
  t.match(untagged.names[0], /^localhost\/untagged@sha256:\w{64}$/);
  t.match(untagged.output, /^#1 \[1\/1\] WORKDIR \/a\n/);
});

t.test("build progress shows times in seconds, and truncates a step's title to 200 characters", async (t) => {
  const [clock, lines] = [createManualClock(), [] as string[]];
  const { beginStep: begin } = createProgress((line) => lines.push(line), clock);
  await clock.advance(5000);
  const step = begin(`RUN \n ${'a'.repeat(196)}`);
  await clock.advance(1234);
  step.log('text');
  step.done();
  begin('b'.repeat(201)).cached();
  t.strictSame(lines, [
    `#1 RUN ${'a'.repeat(196)}`,
    '#1 1.234 text',
    '#1 DONE 1.2s',
    '',
    `#2 ${'b'.repeat(199)}…`,
    '#2 CACHED',
  ]);
});

t.test(
  "a build fails if its context, Dockerfile or target stage is missing, or if the requested platform is not this machine's",
  async (t) => {
    const context = newContext({
      'other/File': 'FROM scratch\nCOPY ? /',
      'other/File.dockerignore': 'a',
      '.dockerignore': 'b',
      a: '',
      b: '',
    });
    const dockerfile = join(context, 'other/File');
    t.strictSame(
      [...(await build(context, { dockerfile })).files.keys()],
      ['/b'],
      "a Dockerfile's own ignore file comes first",
    );
    const cases = [
      [{}, `there is no ${context}/Dockerfile: name the Dockerfile with --file`],
      [{ context: dockerfile }, `the build context ${dockerfile} is not a directory`],
      [{ context: `${context}/no` }, `the build context ${context}/no is not a directory`],
      [{ dockerfile, target: 'x' }, 'target stage "x" could not be found; the named stages are: none'],
      [
        { dockerfileText: 'FROM a AS b\nFROM a\nFROM a AS c', target: 'x' },
        'target stage "x" could not be found; the named stages are: b, c',
      ],
      [{ dockerfileText: '' }, `${context}/Dockerfile: there is no FROM instruction`],
      [{ dockerfileText: '', dockerfile: join(process.cwd(), 'sub/File') }, 'sub/File: there is no FROM instruction'],
    ] as const;
    for (const [options, message] of cases)
      t.equal(await describeFailure(build(context, options)), `BUILD_FAILED: ${message}`);
    await t.rejects(build(context, { dockerfile, platform: 'plan9' }), {
      message: 'the platform plan9 is not supported',
    });
    const spellings = {
      amd64: ['linux', 'amd64', 'linux/x86_64', 'linux/amd64/v1'],
      arm64: ['aarch64', 'linux/arm64/v8'],
    };
    for (const [name, accepted] of Object.entries(spellings)) {
      const check = (wanted: string) => () => checkPlatform(wanted, { platform: { os: 'linux', architecture: name } });
      for (const wanted of accepted) t.doesNotThrow(check(wanted));
      t.throws(check(`linux/${name}/v3`), { message: `this machine builds for linux/${name}` });
    }
  },
);

async function copy(lines: string, files: Files, below = '/to'): Promise<readonly string[]> {
  return describeFiles(await build({ ...files, Dockerfile: `FROM base\n${lines}` }), below);
}

t.test(
  'COPY accepts a file path or a directory as its destination, and copies the contents of a source directory rather than the directory itself',
  async (t) => {
    const files = { a: 'A', 'dir/b': { text: 'B', mode: 0o600 }, 'dir/link': { link: 'b' }, 'deep/er/c': 'C' };
    const to = '/to directory 755 0:0';
    const cases = {
      'COPY a /to': ['/to file 644 0:0 A'],
      'COPY a none* /to/.': [to, '/to/a file 644 0:0 A'],
      'WORKDIR /to\nCOPY ["a", "dir/link", "/to"]': [to, '/to/a file 644 0:0 A', '/to/link file 600 0:0 B'],
      'WORKDIR /to/x\nWORKDIR ..\nCOPY a x/y': [to, '/to/x directory 755 0:0', '/to/x/y file 644 0:0 A'],
      'COPY --chown=web:staff --chmod=750 dir /to': [
        '/to directory 750 101:50',
        '/to/b file 750 101:50 B',
        '/to/link symlink 777 101:50 b',
      ],
      'COPY --chown=33 a /to/': ['/to directory 755 33:33', '/to/a file 644 33:33 A'],
      'COPY --from=base /old /to': [to, '/to/file file 644 7:8 old'],
      'COPY --exclude=a --exclude=l* a dir /to': [to, '/to/b file 600 0:0 B'],
      'COPY --parents deep/./er a /to': [
        to,
        '/to/a file 644 0:0 A',
        '/to/er directory 755 0:0',
        '/to/er/c file 644 0:0 C',
      ],
      'USER web\nWORKDIR /to': ['/to directory 755 101:102'],
    };
    for (const [lines, expected] of Object.entries(cases)) t.strictSame(await copy(lines, files), expected, lines);
    const throughLink = await copy('COPY root/lib /lib', { 'root/lib/new': 'N' }, '/');
    t.ok(['/lib symlink 777 0:0 usr/lib', '/usr/lib/new file 644 0:0 N'].every((line) => throughLink.includes(line)));
    const { layers } = await build({ Dockerfile: 'FROM base\nWORKDIR /lib\nCOPY none* /' });
    t.equal(layers.length, 1, 'a step that changes nothing has no layer');
  },
);

const packed = await packTar([{ name: 'inner', text: 'I', uid: 3, gid: 4 }]);
const unpacked = ['/to directory 755 0:0', '/to/inner file 644 3:4 I'];

t.test('ADD unpacks a tar archive, and COPY does not', async (t) => {
  const files = {
    tar: packed,
    tgz: gzipSync(packed),
    text: 'T',
    cut: (await packTar([{ name: 'a' }, { name: 'b', text: 'B' }])).subarray(0, 1024),
  };
  for (const name of ['tar', 'tgz']) t.strictSame(await copy(`ADD ${name} /to`, files), unpacked);
  t.strictSame(await copy('ADD --link text /to', files), ['/to file 644 0:0 T']);
  for (const line of ['COPY tar /to', 'ADD --unpack=false tar /to'])
    t.match(await copy(line, files), [/^\/to file 644 0:0 inner/]);
  await t.rejects(copy('ADD cut /to', files), { message: /the archive is damaged: .*ends in the middle of a file$/ });
});

for (const program of ['xz', 'bzip2'] as const) {
  t.test(`ADD unpacks a tar archive compressed with ${program}`, needs(program), async (t) => {
    const archive = execFileSync(program, ['-1'], { input: packed });
    t.strictSame(await copy('ADD archive /to', { archive }), unpacked);
    await t.rejects(copy('ADD archive /to', { archive: archive.subarray(0, 20) }), {
      message: `damaged: ${program} cannot decompress it`,
    });
  });
}

t.test(
  'downloads and here-documents get the build time as their mtime, and ADD unpacks a download only with --unpack',
  async (t) => {
    const server = createServer((_, response) => response.end(packed)).listen(0, '127.0.0.1');
    t.teardown(() => server.close().closeAllConnections());
    await once(server, 'listening');
    const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    t.strictSame(await copy(`ADD --unpack ${origin}/a.git.tar /to`, {}), unpacked);
    const { layers } = await build({ Dockerfile: `FROM scratch\nADD ${origin} << note /to/\ntext\nnote` });
    const listed = [];
    for await (const { path, mode, mtime } of listArchive(layers[0] ?? '')) listed.push([path, mode, mtime]);
    const seconds = Date.parse(now) / 1000;
    t.strictSame(listed, [
      ['to', 0o755, seconds],
      ['to/__unnamed__', 0o600, seconds],
      ['to/note', 0o644, seconds],
    ]);
  },
);

t.test('a build cache entry is removed when no build has used it for 30 days', async (t) => {
  const source = newContext({ Dockerfile: 'FROM scratch\nWORKDIR /aging' });
  const before = list('build/steps');
  await build(source);
  const used = list('build/steps').find((name) => !before.includes(name)) ?? '';
  const ages = { [used]: 31, 'young.json': 29.9, 'old.json': 30.1 };
  writeFiles(directory, { 'images/build/steps/young.json': '', 'images/build/steps/old.json': '' });
  const paths = Object.entries(ages).map(([name, days]) => {
    const [path, time] = [join(directory, 'images/build/steps', name), new Date(Date.now() - days * 86_400_000)];
    utimesSync(path, time, time);
    return path;
  });
  await build(source);
  t.strictSame(paths.map(existsSync), [true, true, false]);
  t.equal(statSync(join(directory, 'images/build/steps')).mode & 0o777, 0o700);
});

t.test('a build step is taken from the cache only if its flags and its destination are the same', async (t) => {
  const context = newContext({ 'dir/unique': 'unique', 'dir/empty': '' });
  const isCached = async (lines: string) =>
    (
      await build(context, { dockerfileText: `FROM scratch\n${lines}`, secrets: { empty: Buffer.alloc(0) } })
    ).output.includes('CACHED');
  const flags = ['', '--chown=1', '--chmod=600', '--exclude=x', '--link'].map((flag) => `COPY ${flag} dir/unique /a`);
  const variants = [
    ...flags,
    'COPY dir/unique /a/',
    'COPY dir/unique /b',
    'ADD dir/unique /a',
    'COPY dir /a',
    'WORKDIR /w',
    'USER 5\nWORKDIR /w',
  ];
  for (const lines of variants) t.equal(await isCached(lines), false, lines);
  t.equal(await isCached('LABEL other=1\nCOPY dir/uniqu? /a'), true);
});

t.test('pruneBuildCache empties the cache, and removes the layers that no image needs', async (t) => {
  const abandoned = 'images/build/scratch-draft-0-0-a';
  writeFiles(directory, {
    [`${abandoned}/file`]: '',
    'images/build/steps/x.json-draft-1-1-a': '',
    'images/build/mounts/m/file': '',
  });
  await build({ Dockerfile: 'FROM base\nWORKDIR /pruned' });
  await build({ Dockerfile: 'FROM scratch' });
  const blobs = list('blobs/sha256').length;
  t.ok(existsSync(join(directory, abandoned)), 'a build removes it only after an hour');
  await pruneBuildCache(library.store);
  t.strictSame(
    [list('build'), list('build/listings'), list('build/steps')],
    [['listings', 'steps'], [], ['x.json-draft-1-1-a']],
  );
  t.strictSame([list('blobs/sha256').length < blobs, list('holds')], [true, []]);
});

t.test('a build step that prints nothing says every 5 s that it is running, until the build ends', async (t) => {
  const [clock, lines] = [createManualClock(), [] as string[]];
  const { beginStep, close } = createProgress((line) => lines.push(line), clock);
  const step = beginStep('COPY . .');
  await clock.advance(5000);
  step.count(3_000_000);
  await clock.advance(5000);
  close();
  t.match(lines, ['#1 COPY . .', /^#1 ... running for 5s$/, /^#1 ... running for 10s, [\d.]+ Mi?B written$/]);
  t.equal(clock.pending, 0);
});
