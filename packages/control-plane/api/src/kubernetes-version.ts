/** The Kubernetes release whose API fields, defaults and validation Flotilla implements. */
export const kubernetesVersion = { major: 1, minor: 37 } as const;

const { major, minor } = kubernetesVersion;

/** The version string, with Flotilla's release as build metadata. */
export const gitVersion = `v${major}.${minor}.0+flotilla.0.3.0`;
