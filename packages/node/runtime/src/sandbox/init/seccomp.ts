/**
 * Builds a seccomp filter, as a classic BPF program, that has the same effect as containerd 2's default profile.
 *
 * containerd lists the system calls that it allows. This file lists the denied ones, which are far fewer. As under
 * runc, a system call that is newer than this list fails with ENOSYS, so that the C library falls back to an older
 * call.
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

/**
 * Maps each capability to the system calls that are denied to containers without it. A call that is listed under two
 * capabilities needs either one.
 */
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

/**
 * The number of the newest system call that the filter knows: `removexattrat`, from Linux 6.13. Numbers from 424 on are
 * the same on all architectures.
 */
const newestSyscall = 466;
/**
 * The numbers of the system calls `breakpoint`, `cacheflush` and `set_tls`, which 32-bit ARM places in a separate
 * private range.
 */
const armPrivateSyscalls = [0xf_0001, 0xf_0002, 0xf_0005];
/** The socket address families that containers may not use: AF_ALG and AF_VSOCK. */
const deniedSocketFamilies = [38, 40];
/**
 * The allowed arguments of `personality`: PER_LINUX and PER_LINUX32, each with and without UNAME26, and the value that
 * only queries the current personality.
 */
const allowedPersonalities = [0, 8, 0x2_0000, 0x2_0008, 0xffff_ffff];
/** The mask of the CLONE_NEW* flags, with which `clone` creates new namespaces. */
const namespaceFlags = 0x7e02_0000;

/** Returns true if the kernel supports seccomp filters (CONFIG_SECCOMP_FILTER). */
export function canLoadFilter(): boolean {
  return existsSync('/proc/sys/kernel/seccomp/actions_avail');
}

/**
 * Returns the default seccomp filter for a container with the given capabilities, as an array of `struct sock_filter`.
 */
export function defaultFilter(capabilities: readonly string[]): Buffer {
  return assemble([
    load(offsets.architecture),
    ...abisOfMachine().flatMap((abi) => ifAnyOf([abi.auditArchitecture], rulesFor(abi, capabilities))),
    failWith('ENOSYS'),
  ]);
}

/** The system calls that read or change the owner of a file or the user of a process, or that give a file a name. */
export const ownerSyscalls: readonly Syscall[] = [
  ...(['stat', 'lstat', 'fstat', 'newfstatat', 'statx', 'chown', 'lchown', 'fchown', 'fchownat'] as const),
  ...(['creat', 'open', 'openat', 'openat2', 'mkdir', 'mkdirat', 'mknod', 'mknodat', 'symlink', 'symlinkat'] as const),
  ...(['link', 'linkat', 'rename', 'renameat', 'renameat2', 'getgroups', 'setgroups', 'prctl'] as const),
  ...(['setxattr', 'lsetxattr', 'fsetxattr', 'removexattr', 'lremovexattr', 'fremovexattr'] as const),
  ...(['getuid', 'geteuid', 'getresuid', 'setuid', 'setreuid', 'setresuid', 'setfsuid'] as const),
  ...(['getgid', 'getegid', 'getresgid', 'setgid', 'setregid', 'setresgid', 'setfsgid'] as const),
];
/** The flags O_CREAT and __O_TMPFILE. */
const creationFlags = 0x40_0040;
const setDumpable = 4;

/**
 * Returns a seccomp filter that hands `ownerSyscalls` to the tracer, except for an `open` that can't create a file.
 * PR_SET_DUMPABLE succeeds without effect, because it would hide the process from the tracer. The filter allows all other
 * calls, and is loaded in addition to the default filter.
 */
export function ownerFilter(): Buffer {
  const abi = nativeAbi();
  const on = (names: readonly Syscall[], body: readonly Instruction[]): Instruction[] =>
    ifAnyOf(
      names.flatMap((name) => syscallNumber(name, abi) ?? []),
      body,
    );
  const trace = { code: codes.return, operand: 0x7ff0_0000 };
  const succeed = { code: codes.return, operand: 0x5_0000 };
  const traceCreation = (flagsIndex: number): Instruction[] => [
    load(offsets.firstArgument + 8 * flagsIndex),
    { code: codes.jumpIfAnyBit, operand: creationFlags, ifFalse: 1 },
    trace,
    allow,
  ];
  const rules = [
    load(offsets.syscall),
    ...(syscallNumber('open', abi) === undefined ? [] : on(['open'], traceCreation(1))),
    ...on(['openat'], traceCreation(2)),
    ...on(['prctl'], [load(offsets.firstArgument), ...ifAnyOf([setDumpable], [succeed]), trace]),
    ...on(ownerSyscalls, [trace]),
    allow,
  ];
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
    // `clone3` fails with ENOSYS so that programs fall back to `clone`. Its flags are passed in memory, where a seccomp
    // filter cannot inspect them.
    ...on(['clone3'], [failWith('ENOSYS')]),
  ];
  return [
    load(offsets.syscall),
    ...(abi.name === 'arm' ? ifAnyOf(armPrivateSyscalls, [allow]) : []),
    // Unknown system calls fail with ENOSYS. This also blocks the x32 ABI, whose call numbers have bit 30 set.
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
  /** The number of instructions to skip if a jump's condition is true; `ifFalse` applies if it is false. Default: 0. */
  readonly ifTrue?: number;
  readonly ifFalse?: number;
}

const codes = { load: 0x20, jumpIfEqual: 0x15, jumpIfGreater: 0x25, jumpIfAnyBit: 0x45, return: 0x06 };
/** Byte offsets of fields in `struct seccomp_data`. Only the low 32 bits of an argument are read. */
const offsets = { syscall: 0, architecture: 4, firstArgument: 16 };
const allow: Instruction = { code: codes.return, operand: 0x7fff_0000 };

function failWith(errno: 'EPERM' | 'ENOSYS'): Instruction {
  return { code: codes.return, operand: 0x5_0000 | constants.errno[errno] };
}

function load(offset: number): Instruction {
  return { code: codes.load, operand: offset };
}

/**
 * Returns BPF instructions that run `body` if the loaded word equals one of `values`, and skip it otherwise. `body`
 * must end with a return instruction.
 */
function ifAnyOf(values: readonly number[], body: readonly Instruction[]): Instruction[] {
  const tests = values.map((operand, index) => {
    const remaining = values.length - 1 - index;
    return { code: codes.jumpIfEqual, operand, ifTrue: remaining, ifFalse: remaining === 0 ? body.length : 0 };
  });
  return [...tests, ...body];
}
