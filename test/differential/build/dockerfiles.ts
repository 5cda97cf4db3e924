/**
 * The projects that are built with both Flotilla and buildah, to compare the results. The build argument `BASE` names
 * the image that is made from `baseEntries`.
 *
 * The projects avoid the features in which buildah differs from BuildKit, because Flotilla follows BuildKit: exceptions
 * with `**` in `.dockerignore`, ranges in EXPOSE, symbolic modes, `--chmod` on the destination directory, `--chown` on
 * an archive, `--exclude` below the source, ARG after ENV and in a child stage, SHELL for CMD, and `\$` in the
 * here-documents of COPY. `builder.test.ts` covers those features.
 */
import { execFileSync } from 'node:child_process';
import { gzipSync } from 'node:zlib';
import { packTar } from '@flotilla/oci/test/support/image-bench';
import type { Files } from '@flotilla/oci/test/support/build-files';

export interface Project {
  readonly name: string;
  readonly dockerfile: string;
  readonly files?: Files;
  readonly args?: Readonly<Record<string, string>>;
  readonly target?: string;
  readonly secret?: string;
}

const sources: Files = {
  'package.json': '{}',
  'run.sh': { text: '#!/bin/sh\n', mode: 0o755 },
  'src/a.js': 'a',
  'src/key': { text: 'key', mode: 0o600 },
  'src/deep/b.js': 'b',
  'src/deep/größe.txt': 'umlaut',
  'src/link': { link: 'deep/b.js' },
  [`src/${'long-name-'.repeat(12)}`]: 'long',
};

const archive = await packTar([
  { name: 'pkg/', uid: 7, gid: 8, mode: 0o750 },
  { name: 'pkg/tool', text: 'tool', uid: 7, gid: 8, mode: 0o4755 },
  { name: 'pkg/same', type: 'link', linkname: 'pkg/tool', uid: 7, gid: 8, mode: 0o4755 },
  { name: 'pkg/alias', type: 'symlink', linkname: 'tool', mode: 0o777 },
]);

export const projects: readonly Project[] = [
  {
    name: 'the builder matches buildah for the sources and destinations of COPY',
    files: sources,
    dockerfile: `FROM $BASE
WORKDIR /app
COPY package.json run.sh ./
COPY *.json /json/
COPY src/*.js src/deep /flat/
COPY src whole
COPY run.sh /tmp
COPY run.sh /renamed
COPY ["src/deep/größe.txt", "/with space/"]
COPY src/link /followed
COPY src/a.js /lib/through-link
COPY src/a.js /var/run/`,
  },
  {
    name: 'the builder matches buildah for multi-stage builds',
    files: sources,
    target: 'final',
    dockerfile: `FROM $BASE AS build
WORKDIR /src
COPY src .
RUN mkdir -p /out/bin && cat a.js deep/b.js >/out/bin/app && chmod 4750 /out/bin/app && ln /out/bin/app /out/bin/same \\
 && chown -R web:staff /out/bin && ln -s bin/app /out/app
FROM $BASE AS unused
RUN exit 1
FROM build AS more
RUN echo more >/out/more
FROM scratch AS final
COPY --from=more /out /opt
COPY --from=0 /out/app /followed
COPY --from=build --chown=5:6 /src/key /etc/passwd /files/
ENTRYPOINT ["/opt/app"]
FROM $BASE AS dev-envs
RUN exit 1`,
  },
  {
    name: 'the builder matches buildah for file owners and modes',
    files: sources,
    dockerfile: `FROM $BASE
COPY --chown=web:staff src /by-name
COPY --chown=1234 run.sh /number
COPY --chown=web run.sh /home/web/
COPY --chmod=640 package.json /mode
COPY --chown=3:4 --chmod=0700 src/deep/b.js /both
USER web
RUN id >/home/web/id && echo $HOME >/tmp/home && mkdir -m 700 /tmp/private
USER 55:66
RUN id -u >/tmp/numeric`,
  },
  {
    name: 'the builder matches buildah for files that RUN removes or replaces',
    dockerfile: `FROM $BASE
RUN mkdir -p /d/sub /e /f && touch /d/sub/x /d/y /e/x /f/x /file /gone1 /gone2
RUN rm -r /var/old /gone1 /gone2 && mkdir /var/old && touch /var/old/new && rm /d/sub/x && mv /e /moved
RUN rm -r /f /file && touch /f && mkdir /file && touch /file/x && chmod 600 /etc/group
RUN find /var/old /d /moved /f /file >/tmp/found && busybox sort -o /tmp/found /tmp/found`,
  },
  {
    name: 'the builder matches buildah for the instructions that set the image config',
    dockerfile: `FROM $BASE
ENV A=1 B="two words" C=it\\'s
ENV OLD style with spaces
LABEL "org.example.name"="a b" version=$A
EXPOSE 80 53/udp
VOLUME ["/data", "/logs"]
WORKDIR /a
WORKDIR b
STOPSIGNAL SIGQUIT
HEALTHCHECK --interval=1m30s --timeout=3s --start-period=5s --retries=4 CMD wget -q localhost || exit 1
USER web:staff
ENTRYPOINT ["/bin/sh", "-c"]
CMD echo $A`,
  },
  {
    name: 'the builder matches buildah for build arguments',
    args: { GIVEN: 'given', GLOBAL: 'overridden' },
    dockerfile: `ARG GLOBAL=default
ARG HIDDEN=hidden
FROM --platform=$BUILDPLATFORM $BASE
ARG GLOBAL
ARG GIVEN=unused
ARG EMPTY
ARG TARGETOS
ARG TARGETARCH
ENV ONE=\${EMPTY:-fallback} TWO=\${GIVEN:+set} THREE='$GIVEN' FOUR=\\$GIVEN FIVE=$HIDDEN
ENV ONE=new BEFORE=$ONE
RUN echo "$GLOBAL $GIVEN [$HIDDEN] $TARGETOS/$TARGETARCH $BEFORE" >/values`,
  },
  {
    name: 'the builder matches buildah for here-documents',
    dockerfile: `FROM $BASE
ENV WHO=world
RUN <<EOF
echo "one $WHO" >/one
# a comment
echo two >>/one
EOF
RUN cat <<A >/a && cat <<'B' >/b
$WHO
A
$WHO
B
COPY <<EOF /etc/greeting
hello "there"
EOF`,
  },
  {
    name: 'the builder matches buildah for RUN --mount',
    files: sources,
    secret: 'open sesame',
    dockerfile: `FROM $BASE AS tools
RUN echo tool >/tool
FROM $BASE
RUN --mount=type=cache,target=/var/old echo kept >/var/old/c
RUN --mount=type=cache,target=/var/old cat /var/old/c >/from-cache
RUN --mount=type=secret,id=token busybox wc -c </run/secrets/token >/length
RUN --mount=type=bind,source=src,target=/home cat /home/deep/b.js >/from-context
RUN --mount=from=tools,target=/home cat /home/tool >/from-stage
RUN --mount=type=tmpfs,target=/tmp touch /tmp/dropped /kept`,
  },
  {
    name: 'the builder matches buildah for .dockerignore',
    files: {
      ...sources,
      '.dockerignore':
        '# comment\n**/*.js\n!src/deep/b.js\n/node_modules\n*.md\n!README.md\nlogs\n!logs/keep\nDockerfile\n',
      'node_modules/x/index': 'x',
      'src/node_modules/y': 'y',
      'NOTES.md': 'n',
      'README.md': 'r',
      'src/inner.md': 'i',
      'logs/keep': 'k',
      'logs/drop': 'd',
    },
    dockerfile: 'FROM scratch\nCOPY . /app/',
  },
  {
    name: 'the builder matches buildah for ADD',
    files: {
      'a.tar': archive,
      'a.tgz': gzipSync(archive),
      'a.tar.bz2': execFileSync('busybox', ['bzip2'], { input: archive }),
      'text.gz': gzipSync('no archive'),
      plain: 'plain',
    },
    dockerfile: `FROM $BASE
ADD a.tar /plain
ADD a.tgz /opt/gzip/
ADD a.tar.bz2 /bzip2/
ADD text.gz plain /files/
COPY a.tar /copied/`,
  },
  {
    name: 'the builder matches buildah for ONBUILD and SHELL',
    files: sources,
    dockerfile: `FROM $BASE AS parent
SHELL ["/bin/busybox", "sh", "-ec"]
ONBUILD COPY package.json /triggered/
ONBUILD RUN echo ran >/triggered/run
CMD ["dropped"]
FROM parent
RUN ["/bin/touch", "/exec form"]
ONBUILD ENV LATER=1
SHELL ["/bin/sh", "-c"]
ENTRYPOINT exec sleep 1`,
  },
  {
    name: 'the builder matches buildah for continued lines, COPY --parents and COPY --exclude',
    files: sources,
    dockerfile: `from $BASE
run echo one \\
  # a comment in between

  two >/lines
COPY --exclude=**/*.js --exclude=**/key src /excluded/
COPY --parents src/deep/b.js package.json /parents/
COPY --parents src/./deep/*.js /pivot/
HEALTHCHECK NONE`,
  },
  {
    name: 'the builder matches buildah for directories that are created under a non-root USER',
    files: sources,
    dockerfile: `FROM $BASE AS build
USER web
WORKDIR /home/web/app
COPY --chown=web:web . .
RUN mkdir -p out/empty && ln -s ../src out/link && touch out/a && chmod 2750 out/empty && ln out/a out/b
FROM $BASE
COPY --from=build /home/web/app /app
COPY --from=build /home/web/app/out/* /each/
COPY --from=build /lib /copied-lib
COPY --link --from=build /etc/passwd /etc/group /var/`,
  },
  {
    name: 'the builder matches buildah for variables in here-documents',
    dockerfile: `FROM $BASE
ENV WHO=world
COPY <<EOF /one
hello $WHO 'single' a\\nb
EOF
COPY <<"EOF" /two
hello $WHO
EOF
COPY --chmod=755 <<-EOF /three
\thello
\tEOF
RUN <<EOF cat >/five
$WHO
EOF`,
  },
  {
    name: 'the builder matches buildah for RUN mounts at paths that the image lacks',
    files: sources,
    dockerfile: `FROM $BASE
WORKDIR /app
RUN --mount=type=cache,target=/root/.cache/pip --mount=type=bind,source=package.json,target=package.json cp package.json copy
RUN --mount=type=bind,target=/src,rw touch /src/x && ls /src >/listed`,
  },
];
