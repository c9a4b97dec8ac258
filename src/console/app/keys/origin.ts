// Short forms of a key and of its creator. Pure.

/** Returns the part of a masked key by which the audit log names it. */
export const prefixOf = (key: string) => key.split('-')[2] ?? key;

/** Returns the user in the name of a caller, or else that name. */
export const shortCaller = (caller: string) => /user \d+ \((.*)\)$/.exec(caller)?.[1] ?? caller;
