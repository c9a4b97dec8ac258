// Applying the edits of a form to values that another administrator may have changed since it was opened. Pure.

/** Returns the list `after` in its order, without what others have removed from `before`, and with what they have added. */
export const withEdit = (current: string[], before: string[], after: string[]) => [
  ...new Set([
    ...after.filter((item) => current.includes(item) || !before.includes(item)),
    ...current.filter((item) => !before.includes(item)),
  ]),
];

/** Returns the properties with these names, such as those of the edited fields. */
export const only = <T extends object>(all: T, names: Set<string>) =>
  Object.fromEntries(Object.entries(all).filter(([name]) => names.has(name))) as Partial<T>;
