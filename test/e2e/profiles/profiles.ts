/** Describes the kinds of machine that the tests imitate. Each is a container that `container.ts` builds from this one. */
import { join } from 'node:path';
import { root } from '../../support/readme.ts';

export interface Profile {
  readonly uid: number;
  /** True to lift Docker's seccomp filter and its masks on /proc, as the three `--security-opt` flags do. */
  readonly allowsNamespaces?: true;
  /** True if BusyBox and `make` replace all of the machine's programs. */
  readonly isMinimal?: true;
  /** True if there is no IPv6, and PID 1 does not reap orphans. */
  readonly isDocker?: true;
  /** A script that root runs once in the new container. It may put programs into /opt/bin. */
  readonly setUp?: string;
  readonly env?: Readonly<Record<string, string>>;
}

const likeMacos = `--require ${join(root, 'test/support/fixtures/like-macos.cjs')}`;

export const profiles = {
  /** Root in a container with Docker's defaults. */
  container: { uid: 0, isDocker: true },
  /** The same container, after following the advice of `flotilla doctor`. Root still lacks CAP_SYS_ADMIN. */
  'unconfined-container': { uid: 0, isDocker: true, allowsNamespaces: true },
  /** An ordinary user who may not create namespaces, as on Ubuntu 24.04. */
  'no-sandbox': { uid: 1000 },
  /** Node says that it runs on macOS and finds no /proc, and there is one loopback address. The programs are Linux's. */
  macos: {
    uid: 1000,
    setUp: `ip address del 127.0.0.1/8 dev lo; ip address add 127.0.0.1/32 dev lo
      printf '#!/bin/sh\\n[ "$1" = -m ] && echo arm64 || echo Darwin\\n' >/opt/bin/uname; chmod +x /opt/bin/uname`,
    env: {
      NODE_OPTIONS: likeMacos,
      FLOTILLA_NODE_OPTIONS: likeMacos,
      ESBUILD_BINARY_PATH: join(root, `node_modules/@esbuild/linux-${process.arch}/bin/esbuild`),
    },
  },
  /** Like Alpine with Node, npm and `make`, except that the C library is this machine's. */
  minimal: { uid: 1000, isMinimal: true },
} as const satisfies Record<string, Profile>;
