/** The features that a pod may use only on a node that lists them in `status.declaredFeatures`. */

export const restartAllContainersFeature = 'RestartAllContainersOnContainerExits';

/** The features of Flotilla's nodes, sorted as the API requires. */
export const declaredFeatures: readonly string[] = [
  'InPlacePodLevelResourcesVerticalScaling',
  'InPlacePodVerticalScalingInitContainers',
  restartAllContainersFeature,
];
