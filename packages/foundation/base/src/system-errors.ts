/** Appends the likely cause and a remedy to error messages that only report a system error code (errno). */
/* oxlint-disable mechanisms/no-error-text -- this is the adapter of the operating system's messages */

/**
 * Pairs of a message pattern and its explanation. The first matching pattern is used. A pattern may match both the
 * errno name, which Node's errors contain, and the C library's error text, which external programs print.
 */
const explanations: readonly (readonly [RegExp, string])[] = [
  [/ENOSPC.*file watchers/s, 'the limit of watched files is reached: raise the sysctl fs.inotify.max_user_watches'],
  [/EMFILE.*\bwatch\b/s, 'too many programs watch files: raise the sysctl fs.inotify.max_user_instances'],
  [/unshare failed: No space left/, 'a sysctl such as user.max_user_namespaces allows no further namespace'],
  [/\bENOSPC\b|No space left on device/, 'the disk is full, or has no inodes left: `df -h` and `df -i` show which'],
  [
    /\bEDQUOT\b|[Ss]ystem error -122\b|Disk quota exceeded/,
    'your disk quota is used up: delete files, or ask for more',
  ],
  [
    /\bEROFS\b/,
    'the file system is read-only: `findmnt` shows how it is mounted, and `dmesg` whether errors have caused that',
  ],
  [
    /\bEFBIG\b|File too large/,
    'a file has reached the limit of `ulimit -f`, or the largest size that its file system allows',
  ],
  [/\bEMFILE\b|Too many open files(?! in)/, 'the limit of open files is reached: raise `ulimit -Hn`'],
  [/\bENFILE\b|Too many open files in system/, 'the machine has too many open files: raise the sysctl fs.file-max'],
  [
    /spawn.* EAGAIN\b|fork(?: failed)?: Resource temporarily/,
    "the limit of processes is reached: raise `ulimit -u`, or systemd's TasksMax",
  ],
  [/\bENOMEM\b/, 'the machine has no free memory, or `ulimit -v` or `ulimit -d` is too low'],
  [/\bESTALE\b|[Ss]ystem error -116\b|ENOTCONN: .*'\//, 'the file system has lost its server: mount it again'],
  [/\bEIO\b/, 'the disk or the file system has failed: `dmesg` shows how'],
  [/\bENAMETOOLONG\b/, 'the file system allows no name or path of this length: choose a shorter one'],
  [/ENOENT.*\buv_cwd\b/s, 'the working directory was removed: change to one that exists'],
  [
    /\b(?:EADDRNOTAVAIL|ENETUNREACH)\b.* 127\.0\.0\.1\b/,
    'the loopback interface is down: `ip link set lo up` brings it up',
  ],
];

/**
 * The number of characters at the start of a message that are searched. The patterns can take quadratic time, and an
 * Event's message may quote a megabyte of a pod's spec.
 */
const maxSearchedLength = 4096;

/**
 * Appends an explanation of the system error to a message. Returns the message unchanged if no pattern matches or if it
 * already contains the explanation.
 */
export function explainSystemError(message: string): string {
  const searched = message.slice(0, maxSearchedLength);
  const [, explanation = ''] = explanations.find(([pattern]) => pattern.test(searched)) ?? [];
  return message.includes(explanation) ? message : `${message}; ${explanation}`;
}
