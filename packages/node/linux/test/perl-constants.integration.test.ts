/** Compares the constants of the Perl scripts with this machine's C headers. */
import { spawnSync } from 'node:child_process';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { linuxConstants } from '../dist/perl/constants.js';

const headers =
  `elf errno fcntl limits sched signal stddef stdio sys/ptrace net/if net/if_arp netinet/in sys/ioctl sys/mount sys/stat sys/statfs
  sys/statvfs sys/syscall sys/wait linux/capability linux/filter linux/if_ether linux/kcmp linux/keyctl linux/magic linux/mount
  linux/openat2 linux/posix_acl linux/prctl linux/rtnetlink linux/seccomp linux/securebits linux/netfilter/nf_tables
  linux/netfilter/nf_conntrack_common linux/netfilter/nf_conntrack_tcp linux/netfilter/nfnetlink_conntrack
  linux/netfilter/nfnetlink_log`.split(/\s+/);

const expressions: Readonly<Record<string, string>> = {
  ACL_UNDEFINED_ID: '(__u32) ACL_UNDEFINED_ID',
  NULL_DEVICE: '1 << 8 | 3',
  SIZEOF_STATFS: 'sizeof(struct statfs)',
  OFFSETOF_STATFS_FLAGS: 'offsetof(struct statfs, f_flags)',
  __O_TMPFILE: 'O_TMPFILE & ~O_DIRECTORY',
  OFFSETOF_STATX_UID: 'offsetof(struct statx, stx_uid)',
  SIZEOF_SOCK_FILTER: 'sizeof(struct sock_filter)',
  KERNEL_SIGACTION_BYTES: '3 * sizeof(long) + _NSIG / 8',
  KERNEL_SIGSET_BYTES: '_NSIG / 8',
};

t.test(
  'each constant of the Perl scripts has the value that the C headers give it',
  needs('Linux', 'cc'),
  async (t) => {
    const input = [
      ...headers.map((header) => `#include <${header}.h>`),
      ...Object.entries(linuxConstants).map(
        ([name, value]) => `_Static_assert((${expressions[name] ?? name}) == ${value}, "${name}");`,
      ),
    ].join('\n');
    const { status, stderr } = spawnSync('cc', ['-D_GNU_SOURCE', '-fsyntax-only', '-xc', '-'], {
      input,
      encoding: 'utf8',
    });
    t.strictSame({ status, stderr }, { status: 0, stderr: '' });
  },
);
