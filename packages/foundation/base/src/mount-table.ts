/** Parses the kernel's mount table. */

export interface MachineMount {
  readonly id: number;
  /**
   * The directory within the mounted file system that appears at `point`. It is `/` except for bind mounts of a
   * subdirectory.
   */
  readonly root: string;
  readonly point: string;
  readonly type: string;
  readonly options: readonly string[];
  /** The options of the file system (superblock) rather than of the mount, such as a cgroup hierarchy's controllers. */
  readonly superOptions: readonly string[];
  /** True if the mount has shared propagation, so that new submounts also appear in other mount namespaces. */
  readonly isShared: boolean;
}

/** Parses /proc/PID/mountinfo, with lines such as `36 35 98:0 / /mnt rw,noatime shared:1 - ext4 /dev/sda rw`. */
export function parseMounts(mountinfo: string): readonly MachineMount[] {
  const lines = mountinfo.trim().split('\n');
  return lines.map((line) => {
    const [id, , , root = '', point = '', options = '', ...rest] = line.split(' ').map(unescapeField);
    const isShared = rest.some((field) => field.startsWith('shared:'));
    const [type = '', , superOptions = ''] = rest.slice(rest.indexOf('-') + 1);
    return {
      id: Number(id),
      isShared,
      root,
      point,
      type,
      options: options.split(','),
      superOptions: superOptions.split(','),
    };
  });
}

function unescapeField(field: string): string {
  return field.replace(/\\(\d{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)));
}
