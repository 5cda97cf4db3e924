/**
 * Lists, for each supported architecture, the numbers of the Linux system calls that the init program makes or that the
 * seccomp filter refers to.
 */
import { assert } from '@flotilla/base';

export interface Abi {
  readonly name: (typeof columns)[number];
  /** The ABI's AUDIT_ARCH_* value from linux/audit.h, which a seccomp filter uses to recognize the ABI. */
  readonly auditArchitecture: number;
}

/** Maps each `process.arch` to its ABIs: first the native ABI, then the ABI of the 32-bit programs that it can run. */
const abis: Readonly<Record<string, readonly Abi[]>> = {
  x64: [
    { name: 'x64', auditArchitecture: 0xc000_003e },
    { name: 'ia32', auditArchitecture: 0x4000_0003 },
  ],
  arm64: [
    { name: 'arm64', auditArchitecture: 0xc000_00b7 },
    { name: 'arm', auditArchitecture: 0x4000_0028 },
  ],
};

/**
 * Returns the system call ABIs of this machine. The list is empty on an architecture that the sandbox runtime does not
 * support.
 */
export function abisOfMachine(): readonly Abi[] {
  return abis[process.arch] ?? [];
}

export function nativeAbi(): Abi {
  const [abi] = abisOfMachine();
  assert(abi !== undefined, 'the sandbox runs only on a supported architecture');
  return abi;
}

/** Returns the number of a system call in the given ABI, or undefined if the ABI does not have that call. */
export function syscallNumber(syscall: Syscall, { name }: Abi): number | undefined {
  return numbers[syscall][columns.indexOf(name)];
}

export type Syscall = keyof typeof numbers;

const none = undefined;
const columns = ['x64', 'ia32', 'arm64', 'arm'] as const;
const numbers = {
  acct: [163, 51, 89, 51],
  add_key: [248, 286, 217, 309],
  bpf: [321, 357, 280, 386],
  capget: [125, 184, 90, 184],
  capset: [126, 185, 91, 185],
  chown: [92, 212, none, 212],
  chroot: [161, 61, 51, 61],
  clock_settime: [227, 264, 112, 262],
  clock_settime64: [none, 404, none, 404],
  clone: [56, 120, 220, 120],
  clone3: [435, 435, 435, 435],
  close: [3, 6, 57, 6],
  close_range: [436, 436, 436, 436],
  creat: [85, 8, none, 8],
  delete_module: [176, 129, 106, 129],
  dup3: [292, 330, 24, 358],
  execve: [59, 11, 221, 11],
  fanotify_init: [300, 338, 262, 367],
  fchown: [93, 207, 55, 207],
  fchownat: [260, 298, 54, 325],
  finit_module: [313, 350, 273, 379],
  fremovexattr: [199, 237, 16, 237],
  fsconfig: [431, 431, 431, 431],
  fsetxattr: [190, 228, 7, 228],
  fsmount: [432, 432, 432, 432],
  fsopen: [430, 430, 430, 430],
  fspick: [433, 433, 433, 433],
  fstat: [5, 108, 80, 108],
  get_mempolicy: [239, 275, 236, 320],
  getegid: [108, 202, 177, 202],
  geteuid: [107, 201, 175, 201],
  getgid: [104, 200, 176, 200],
  getgroups: [115, 205, 158, 205],
  getresgid: [120, 211, 150, 211],
  getresuid: [118, 209, 148, 209],
  getuid: [102, 199, 174, 199],
  getxattr: [191, 229, 8, 229],
  init_module: [175, 128, 105, 128],
  io_uring_enter: [426, 426, 426, 426],
  io_uring_register: [427, 427, 427, 427],
  io_uring_setup: [425, 425, 425, 425],
  ioperm: [173, 101, none, none],
  iopl: [172, 110, none, none],
  kcmp: [312, 349, 272, 378],
  kexec_file_load: [320, none, 294, 401],
  kexec_load: [246, 283, 104, 347],
  keyctl: [250, 288, 219, 311],
  lchown: [94, 198, none, 198],
  link: [86, 9, none, 9],
  linkat: [265, 303, 37, 330],
  lookup_dcookie: [212, 253, 18, 249],
  lremovexattr: [198, 236, 15, 236],
  lsetxattr: [189, 227, 6, 227],
  lstat: [6, 107, none, 107],
  mbind: [237, 274, 235, 319],
  migrate_pages: [256, 294, 238, 400],
  mkdir: [83, 39, none, 39],
  mkdirat: [258, 296, 34, 323],
  mknod: [133, 14, none, 14],
  mknodat: [259, 297, 33, 324],
  mount: [165, 21, 40, 21],
  mount_setattr: [442, 442, 442, 442],
  move_mount: [429, 429, 429, 429],
  move_pages: [279, 317, 239, 344],
  newfstatat: [262, none, 79, none],
  open: [2, 5, none, 5],
  open_by_handle_at: [304, 342, 265, 371],
  open_tree: [428, 428, 428, 428],
  openat: [257, 295, 56, 322],
  openat2: [437, 437, 437, 437],
  perf_event_open: [298, 336, 241, 364],
  personality: [135, 136, 92, 136],
  pidfd_getfd: [438, 438, 438, 438],
  pivot_root: [155, 217, 41, 218],
  prctl: [157, 172, 167, 172],
  prlimit64: [302, 340, 261, 369],
  process_madvise: [440, 440, 440, 440],
  process_vm_readv: [310, 347, 270, 376],
  process_vm_writev: [311, 348, 271, 377],
  ptrace: [101, 26, 117, 26],
  quotactl: [179, 131, 60, 131],
  quotactl_fd: [443, 443, 443, 443],
  reboot: [169, 88, 142, 88],
  removexattr: [197, 235, 14, 235],
  rename: [82, 38, none, 38],
  renameat: [264, 302, 38, 329],
  renameat2: [316, 353, 276, 382],
  request_key: [249, 287, 218, 310],
  rt_sigaction: [13, 174, 134, 174],
  seccomp: [317, 354, 277, 383],
  set_mempolicy: [238, 276, 237, 321],
  set_mempolicy_home_node: [450, 450, 450, 450],
  setdomainname: [171, 121, 162, 121],
  setfsgid: [123, 216, 152, 216],
  setfsuid: [122, 215, 151, 215],
  setgid: [106, 214, 144, 214],
  setgroups: [116, 81, 159, 81],
  sethostname: [170, 74, 161, 74],
  setns: [308, 346, 268, 375],
  setregid: [114, 204, 143, 204],
  setresgid: [119, 170, 149, 170],
  setresuid: [117, 164, 147, 164],
  setreuid: [113, 203, 145, 203],
  setsid: [112, 66, 157, 66],
  settimeofday: [164, 79, 170, 79],
  setuid: [105, 213, 146, 213],
  setxattr: [188, 226, 5, 226],
  socket: [41, 359, 198, 281],
  stat: [4, 106, none, 106],
  statfs: [137, 99, 43, 99],
  statx: [332, 383, 291, 397],
  stime: [none, 25, none, none],
  swapoff: [168, 115, 225, 115],
  swapon: [167, 87, 224, 87],
  symlink: [88, 83, none, 83],
  symlinkat: [266, 304, 36, 331],
  sysfs: [139, 135, none, 135],
  syslog: [103, 103, 116, 103],
  umount: [none, 22, none, none],
  umount2: [166, 52, 39, 52],
  unshare: [272, 310, 97, 337],
  uselib: [134, 86, none, 86],
  userfaultfd: [323, 374, 282, 388],
  ustat: [136, 62, none, 62],
  vhangup: [153, 111, 58, 111],
  wait4: [61, 114, 260, 114],
} as const;
