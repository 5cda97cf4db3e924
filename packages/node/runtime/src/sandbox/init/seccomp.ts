/**
 * A seccomp filter with the effect of containerd 2's default profile, as a classic BPF program.
 *
 * containerd lists the system calls that it allows. Here are the others, which are far fewer. A call that is newer than
 * the list fails with ENOSYS, as under runc, so that the C library falls back to an older one.
 */
import { existsSync } from 'node:fs';
import { constants } from 'node:os';
import { type Abi, type Syscall, abisOfMachine, nativeAbi, syscallNumber } from './syscalls.ts';

const alwaysDenied: readonly Syscall[] = [
  'add_key',
  'io_uring_enter',
  'io_uring_register',
  'io_uring_setup',
  'kexec_file_load',
  'kexec_load',
  'keyctl',
  'migrate_pages',
  'move_pages',
  'pivot_root',
  'request_key',
  'swapoff',
  'swapon',
  'sysfs',
  'uselib',
  'userfaultfd',
  'ustat',
];

/** Capability → the calls that only a container with it may make. Some are listed twice: either capability will do. */
const allowedBy: Readonly<Record<string, readonly Syscall[]>> = {
  BPF: ['bpf'],
  DAC_READ_SEARCH: ['open_by_handle_at'],
  PERFMON: ['perf_event_open'],
  SYS_ADMIN: [
    'bpf',
    'fanotify_init',
    'fsconfig',
    'fsmount',
    'fsopen',
    'fspick',
    'lookup_dcookie',
    'mount',
    'mount_setattr',
    'move_mount',
    'open_tree',
    'perf_event_open',
    'quotactl',
    'quotactl_fd',
    'setdomainname',
    'sethostname',
    'setns',
    'syslog',
    'umount',
    'umount2',
    'unshare',
  ],
  SYS_BOOT: ['reboot'],
  SYS_CHROOT: ['chroot'],
  SYS_MODULE: ['delete_module', 'finit_module', 'init_module'],
  SYS_NICE: ['get_mempolicy', 'mbind', 'set_mempolicy', 'set_mempolicy_home_node'],
  SYS_PACCT: ['acct'],
  SYS_PTRACE: ['kcmp', 'pidfd_getfd', 'process_madvise'],
  SYS_RAWIO: ['ioperm', 'iopl'],
  SYS_TIME: ['clock_settime', 'clock_settime64', 'settimeofday', 'stime'],
  SYS_TTY_CONFIG: ['vhangup'],
  SYSLOG: ['syslog'],
};

/** `removexattrat`, of Linux 6.13. From 424 on, all architectures use the same numbers. */
const newestSyscall = 466;
/** `breakpoint`, `cacheflush` and `set_tls`, which 32-bit ARM numbers apart from the others. */
const armPrivateSyscalls = [0xf_0001, 0xf_0002, 0xf_0005];
/** AF_ALG and AF_VSOCK */
const deniedSocketFamilies = [38, 40];
/** PER_LINUX and PER_LINUX32, each also with UNAME26, and the query. */
const allowedPersonalities = [0, 8, 0x2_0000, 0x2_0008, 0xffff_ffff];
/** The CLONE_NEW* flags. */
const namespaceFlags = 0x7e02_0000;

/** False on a kernel without CONFIG_SECCOMP_FILTER. */
export function canLoadFilter(): boolean {
  return existsSync('/proc/sys/kernel/seccomp/actions_avail');
}

/** Returns the `struct sock_filter` array for a container with these capabilities. */
export function defaultFilter(capabilities: readonly string[]): Buffer {
  return assemble([
    load(offsets.architecture),
    ...abisOfMachine().flatMap((abi) => ifAnyOf([abi.auditArchitecture], rulesFor(abi, capabilities))),
    failWith('ENOSYS'),
  ]);
}

const ownerSyscalls: readonly Syscall[] = [
  'chown',
  'fchown',
  'fchownat',
  'lchown',
  'setfsgid',
  'setfsuid',
  'setgid',
  'setgroups',
  'setregid',
  'setresgid',
  'setresuid',
  'setreuid',
  'setuid',
];

/**
 * A filter under which the calls that change owners and users do nothing and succeed, so that package managers work with
 * one uid. It allows all others: the default filter is loaded too.
 */
export function ownerFilter(): Buffer {
  const abi = nativeAbi();
  const numbers = ownerSyscalls.flatMap((name) => syscallNumber(name, abi) ?? []);
  const succeed = { code: codes.return, operand: 0x5_0000 };
  const rules = [load(offsets.syscall), ...ifAnyOf(numbers, [succeed]), allow];
  return assemble([load(offsets.architecture), ...ifAnyOf([abi.auditArchitecture], rules), allow]);
}

function assemble(program: readonly Instruction[]): Buffer {
  const bytes = Buffer.alloc(program.length * 8);
  for (const [index, { code, ifTrue = 0, ifFalse = 0, operand }] of program.entries()) {
    bytes.writeUInt16LE(code, index * 8);
    bytes.writeUInt8(ifTrue, index * 8 + 2);
    bytes.writeUInt8(ifFalse, index * 8 + 3);
    bytes.writeUInt32LE(operand, index * 8 + 4);
  }
  return bytes;
}

function rulesFor(abi: Abi, capabilities: readonly string[]): Instruction[] {
  const on = (names: readonly Syscall[], body: readonly Instruction[]): Instruction[] =>
    ifAnyOf(
      names.flatMap((name) => syscallNumber(name, abi) ?? []),
      body,
    );
  const allowed = new Set(capabilities.flatMap((name) => allowedBy[name] ?? []));
  const denied = new Set([...alwaysDenied, ...Object.values(allowedBy).flat()].filter((name) => !allowed.has(name)));
  const deny = failWith('EPERM');
  const firstArgument = load(offsets.firstArgument);
  const withoutNamespaces = [
    ...on(['clone'], [firstArgument, { code: codes.jumpIfAnyBit, operand: namespaceFlags, ifFalse: 1 }, deny, allow]),
    // Its flags are in memory, where a filter can't read them.
    ...on(['clone3'], [failWith('ENOSYS')]),
  ];
  return [
    load(offsets.syscall),
    ...(abi.name === 'arm' ? ifAnyOf(armPrivateSyscalls, [allow]) : []),
    // This also covers the x32 ABI, whose numbers have bit 30 set.
    { code: codes.jumpIfGreater, operand: newestSyscall, ifFalse: 1 },
    failWith('ENOSYS'),
    ...on([...denied], [deny]),
    ...on(['socket'], [firstArgument, ...ifAnyOf(deniedSocketFamilies, [deny]), allow]),
    ...on(['personality'], [firstArgument, ...ifAnyOf(allowedPersonalities, [allow]), deny]),
    ...(capabilities.includes('SYS_ADMIN') ? [] : withoutNamespaces),
    allow,
  ];
}

interface Instruction {
  readonly code: number;
  readonly operand: number;
  /** The number of instructions that a jump skips. Default: 0. */
  readonly ifTrue?: number;
  readonly ifFalse?: number;
}

const codes = { load: 0x20, jumpIfEqual: 0x15, jumpIfGreater: 0x25, jumpIfAnyBit: 0x45, return: 0x06 };
/** In `struct seccomp_data`. Only the low half of an argument is read. */
const offsets = { syscall: 0, architecture: 4, firstArgument: 16 };
const allow: Instruction = { code: codes.return, operand: 0x7fff_0000 };

function failWith(errno: 'EPERM' | 'ENOSYS'): Instruction {
  return { code: codes.return, operand: 0x5_0000 | constants.errno[errno] };
}

function load(offset: number): Instruction {
  return { code: codes.load, operand: offset };
}

/** Runs `body`, which must return, if the loaded word is one of `values`. */
function ifAnyOf(values: readonly number[], body: readonly Instruction[]): Instruction[] {
  const tests = values.map((operand, index) => {
    const remaining = values.length - 1 - index;
    return { code: codes.jumpIfEqual, operand, ifTrue: remaining, ifFalse: remaining === 0 ? body.length : 0 };
  });
  return [...tests, ...body];
}
