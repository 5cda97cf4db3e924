/** The built-in provisioner, whose volumes are directories on the local machine. */
export const localProvisioner = 'flotilla.dev/local-path';
/** Names the provisioner that created a PersistentVolume, and so must delete it. */
export const provisionedByAnnotation = 'pv.kubernetes.io/provisioned-by';
