// Keys of the configuration file that the API has overridden. Pure.

/** The API names these keys only in a warning of the cluster's status. */
export const overriddenKeys = (warnings: string[]) =>
  warnings.flatMap((text) => /^(.+): set through the API/.exec(text)?.[1].split(', ') ?? []);
