/**
 * A Dockerfile that gives files their owners in many ways. The kernel decides the owners of a build by root, and a build
 * by a user without subordinate ids must end with the same ones.
 */
export const ownersDockerfile = `FROM base AS first
COPY --chown=7:8 file /from/appended
COPY --chown=7:8 file /from/moved
COPY --chown=7:8 file /from/edited
COPY --chown=7:8 file /from/recreated
RUN <<'EOF'
set -e
b=busybox
mkdir /o; cd /o
echo >>/from/appended; $b mv /from/moved .; $b sed -i s/t/T/ /from/edited; rm /from/recreated; touch /from/recreated
mkdir -p tree/deep; touch tree/deep/file; ln -s file tree/deep/link; $b mkfifo tree/fifo; chown -hR 5:6 tree
$b mv tree renamed; ln renamed/deep/file hard
touch group; chown 5:6 group; $b chgrp 9 group
touch back; chown 5:6 back; chown 0:0 back
touch setuid; chmod 4755 setuid; chown 5 setuid
touch target; ln -s target pointer; chown 5:6 pointer
mkdir shared; chown 0:50 shared; chmod 2775 shared; touch shared/file
mkdir -m 777 open; su web -c 'cd /o/open; busybox id -u >id; mkdir directory; ln -s id link; ! chown 0 id'
! chown 5 missing
mkdir -p jail/bin; $b cp -a /bin/busybox jail/bin; touch jail/inside; ln -s /inside jail/absolute
$b chroot jail /bin/busybox chown 3:4 /absolute
EOF
RUN cd /o && busybox cp -a renamed copied && busybox tar -cf - renamed | busybox tar -xf - -C open \\
 && busybox mv renamed/deep/link relinked && stat -c %u:%g moved relinked /bin >seen
FROM first
RUN --mount=from=first,source=/o/copied,target=/lib/bound busybox cp -a /lib/bound /o/bound
USER web
RUN --mount=type=cache,target=/c,uid=101,gid=102 mkdir /c/directory && touch /c/file
USER root
RUN --mount=type=cache,target=/c,uid=101,gid=102 busybox cp -a /c /o/cached
USER web
RUN cd /o/open && touch new && busybox cp -p ../hard kept && busybox chgrp staff new && ! chown 5 new`;

export const expectedOwners: Readonly<Record<string, string>> = {
  '/from': '7:8',
  '/from/appended': '7:8',
  '/from/edited': '7:8',
  '/from/recreated': '0:0',
  '/o/moved': '7:8',
  '/o/renamed': '5:6',
  '/o/renamed/fifo': '5:6',
  '/o/renamed/deep/file': '5:6',
  '/o/hard': '5:6',
  '/o/relinked': '5:6',
  '/o/group': '5:9',
  '/o/back': '0:0',
  '/o/setuid': '5:0',
  '/o/target': '5:6',
  '/o/pointer': '0:0',
  '/o/shared/file': '0:50',
  '/o/jail/inside': '3:4',
  '/o/copied/deep/file': '5:6',
  '/o/copied/deep/link': '5:6',
  '/o/bound/deep/file': '5:6',
  '/o/bound/deep/link': '5:6',
  '/o/cached': '101:102',
  '/o/cached/directory': '101:102',
  '/o/cached/file': '101:102',
  '/o/open': '0:0',
  '/o/open/id': '101:102',
  '/o/open/directory': '101:102',
  '/o/open/link': '101:102',
  '/o/open/renamed/deep/file': '5:6',
  '/o/open/new': '101:50',
  '/o/open/kept': '101:102',
};
