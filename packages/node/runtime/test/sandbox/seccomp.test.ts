/**
 * Tests a container's capabilities and the verdicts of its seccomp filter. A small BPF interpreter runs the filter as
 * the kernel would.
 */
import t from 'tap';
import { effectiveCapabilities, capabilityMask } from '../../dist/sandbox/init/capabilities.js';
import { defaultFilter, ownerFilter } from '../../dist/sandbox/init/seccomp.js';
import { abisOfMachine, nativeAbi } from '../../dist/sandbox/init/syscalls.js';
import { type SecurityContext, onLinux, secured } from '../support/fixtures.ts';
import { containerConfig } from '../support/runtime-bench.ts';

/** The AUDIT_ARCH_* values from linux/audit.h, by which a seccomp filter recognizes each ABI. */
const [x64, ia32, arm64, arm] = [0xc000_003e, 0x4000_0003, 0xc000_00b7, 0x4000_0028];
const verdicts = new Map([
  [0x7fff_0000, 'allow'],
  [0x7ff0_0000, 'trace'],
  [0x5_0000, 'pretend'],
  [0x5_0001, 'EPERM'],
  [0x5_0026, 'ENOSYS'],
]);

function decide(
  filter: Buffer,
  [architecture, syscall, argument = 0]: readonly [number, number, number?],
): string | undefined {
  const data = new Map([
    [0, syscall],
    [4, architecture],
    [16, argument],
    [24, argument],
    [32, argument],
  ]);
  let word = NaN;
  for (let at = 0; ; at += 8) {
    const [code, operand] = [filter.readUInt16LE(at), filter.readUInt32LE(at + 4)];
    if (code === 0x06) return verdicts.get(operand);
    if (code === 0x20) word = data.get(operand) ?? NaN;
    else {
      const holds = { 0x15: word === operand, 0x25: word > operand, 0x45: (word & operand) !== 0 }[code];
      if (holds === undefined) return undefined;
      at += 8 * filter.readUInt8(at + (holds ? 2 : 3));
    }
  }
}

const allNumbers = Array.from({ length: 467 }, (_, number) => number);
const numbersWith = (verdict: string, filter: Buffer, architecture = x64): readonly number[] =>
  allNumbers.filter((number) => decide(filter, [architecture, number]) === verdict);

t.beforeEach((t) => void t.intercept(process, 'arch', { value: 'x64' }));

/**
 * The x64 system calls that containerd's default profile allows only with a capability, by capability. The numbers are
 * from asm/unistd_64.h.
 */
const gated = {
  BPF: [321],
  DAC_READ_SEARCH: [304],
  PERFMON: [298],
  SYS_ADMIN: [103, 165, 166, 170, 171, 179, 212, 272, 298, 300, 308, 321, 428, 429, 430, 431, 432, 433, 442, 443],
  SYS_BOOT: [169],
  SYS_CHROOT: [161],
  SYS_MODULE: [175, 176, 313],
  SYS_NICE: [237, 238, 239, 450],
  SYS_PACCT: [163],
  SYS_PTRACE: [312, 438, 440],
  SYS_RAWIO: [172, 173],
  SYS_TIME: [164, 227],
  SYS_TTY_CONFIG: [153],
  SYSLOG: [103],
  CHOWN: [],
};

t.test(
  'the default seccomp filter always denies some system calls, and allows others only with the matching capability',
  onLinux,
  async (t) => {
    const never = [134, 136, 139, 155, 167, 168, 246, 248, 249, 250, 256, 279, 320, 323, 425, 426, 427];
    t.strictSame(numbersWith('EPERM', defaultFilter(Object.keys(gated))), never);
    const denied = numbersWith('EPERM', defaultFilter([]));
    t.strictSame(new Set(denied), new Set([...never, ...Object.values(gated).flat()]));
    for (const [capability, expected] of Object.entries(gated)) {
      const filter = defaultFilter([capability]);
      t.strictSame(
        denied.filter((number) => decide(filter, [x64, number]) === 'allow'),
        expected,
        capability,
      );
    }
  },
);

t.test(
  'the default seccomp filter rejects namespace creation, unusual arguments to socket() and personality(), and unknown system calls',
  onLinux,
  async (t) => {
    const [socket, clone, personality, clone3] = [41, 56, 135, 435];
    const cases = [
      [[x64, 0], 'allow'],
      [[x64, 466], 'allow'],
      [[x64, 467], 'ENOSYS'],
      [[x64, 0x4000_0000], 'ENOSYS'],
      [[arm64, 0], 'ENOSYS'],
      [[x64, socket, 2], 'allow'],
      [[x64, socket, 38], 'EPERM'],
      [[x64, socket, 39], 'allow'],
      [[x64, socket, 40], 'EPERM'],
      [[x64, personality, 8], 'allow'],
      [[x64, personality, 0xffff_ffff], 'allow'],
      [[x64, personality, 0x4_0000], 'EPERM'],
      [[x64, clone, 0x3d_0f00], 'allow'],
      [[x64, clone, 0x1000_0000], 'EPERM'],
      [[x64, clone, 0x2_0011], 'EPERM'],
      [[x64, clone3], 'ENOSYS'],
      [[ia32, 3], 'allow'],
      [[ia32, 21], 'EPERM'],
      [[ia32, 22], 'EPERM'],
      [[ia32, 25], 'EPERM'],
      [[ia32, 404], 'EPERM'],
      [[ia32, 0xf_0005], 'ENOSYS'],
    ] as const;
    const filter = defaultFilter([]);
    for (const [call, verdict] of cases) t.equal(decide(filter, call), verdict, call.join());
    for (const call of [
      [x64, clone, 0x1000_0000],
      [x64, clone3],
    ] as const)
      t.equal(decide(defaultFilter(['SYS_ADMIN']), call), 'allow');
  },
);

t.test(
  'the seccomp filters support arm64 and 32-bit ARM, and an architecture such as riscv64 is unsupported',
  onLinux,
  async (t) => {
    t.intercept(process, 'arch', { value: 'arm64' });
    const cases = [
      [[arm64, 40], 'EPERM'],
      [[arm64, 63], 'allow'],
      [[arm, 21], 'EPERM'],
      [[arm, 0xf_0005], 'allow'],
      [[arm64, 0xf_0005], 'ENOSYS'],
      [[x64, 0], 'ENOSYS'],
    ] as const;
    for (const [call, verdict] of cases) t.equal(decide(defaultFilter([]), call), verdict, call.join());
    t.strictSame(
      numbersWith('trace', ownerFilter(), arm64),
      [
        5, 6, 7, 14, 15, 16, 33, 34, 36, 37, 38, 54, 55, 79, 80, 143, 144, 145, 146, 147, 148, 149, 150, 151, 152, 158,
        159, 167, 174, 175, 176, 177, 276, 291, 437,
      ],
    );
    t.intercept(process, 'arch', { value: 'riscv64' });
    t.strictSame(abisOfMachine(), []);
    t.throws(() => nativeAbi(), { message: 'supported architecture' });
  },
);

t.test(
  'ownerFilter traces the calls that concern owners, but no open that creates nothing, and allows all other calls',
  async (t) => {
    const [chown, open, openat, prctl, read] = [92, 2, 257, 157, 0];
    const cases = [
      [[x64, chown], 'trace'],
      [[x64, read], 'allow'],
      [[x64, open, 0o2], 'allow'],
      [[x64, open, 0o102], 'trace'],
      [[x64, openat, 0o2], 'allow'],
      [[x64, openat, 0o20_200_002], 'trace'],
      [[x64, prctl, 4], 'pretend'],
      [[x64, prctl, 8], 'trace'],
      [[ia32, chown], 'allow'],
    ] as const;
    for (const [call, verdict] of cases) t.equal(decide(ownerFilter(), call), verdict, call.join());
    t.strictSame(
      [numbersWith('trace', ownerFilter()).length, numbersWith('allow', ownerFilter()).length],
      [45, 467 - 45],
    );
  },
);

t.test(
  'effectiveCapabilities applies added and dropped capabilities to the default set, as containerd does',
  async (t) => {
    const change = (added: readonly string[], dropped: readonly string[]) => ({
      capabilities: { add_capabilities: added, drop_capabilities: dropped },
    });
    const mask = (security: SecurityContext): string =>
      capabilityMask(effectiveCapabilities(containerConfig([], secured(security)))).toString(16);
    const cases = [
      [{}, 'a80425fb'],
      [{ privileged: true, ...change([], ['ALL']) }, '1ffffffffff'],
      [change(['cap_sys_admin'], ['NET_RAW']), 'a82405fb'],
      [change(['ALL'], ['CHOWN']), '1fffffffffe'],
      [change(['ALL', 'BPF'], ['all']), '8000000000'],
      [change(['NET_ADMIN'], ['NET_ADMIN']), 'a80425fb'],
    ] as const;
    for (const [security, expected] of cases) t.equal(mask(security), expected, JSON.stringify(security));
    for (const name of ['', 'KCAP_ILL'])
      t.throws(() => mask(change([name], [])), { code: 'INVALID_CONTAINER', message: `"${name}" is not the name` });
  },
);
