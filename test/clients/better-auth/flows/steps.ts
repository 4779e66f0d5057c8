// What the users of the oracle do. Any step may follow any other, so many are refused.
import fc from "fast-check";
import { credentials, PASSWORD, whereOf } from "../application.ts";
import type { Side } from "./side.ts";

export interface Draw {
  readonly name: string;
  readonly other: string;
  /** An organization has the name of its founder. */
  readonly slug: string;
  readonly password: string;
  readonly profile: object;
  readonly choice: number;
}

type Step = (side: Side, draw: Draw) => Promise<unknown>;

const NAMES = ["ann", "bob", "cy"];
const ADMIN = "root";
const AGES = [42, "42", " 7 ", "007", "-1.5", "+3", "1e3", ".5", "5.", "0x10", "", "many", "Infinity", null];
const ROLES = ["member", "admin", "owner"];

const emailOf = (name: string): string => `${name}@example.org`;
const userOf = (side: Side, name: string): Promise<string> => side.idOf("user", { email: emailOf(name) });
const codeOf = (side: Side, { name, choice }: Draw): string => (choice > 0 && side.codes.get(emailOf(name))) || "wrong";

function byAdmin(endpoint: string, bodyOf: (draw: Draw) => object = () => ({})): Step {
  return async (side, draw) => side.post(ADMIN, endpoint, { userId: await userOf(side, draw.name), ...bodyOf(draw) });
}

function inOrganization(step: (side: Side, draw: Draw, organizationId: string) => Promise<unknown>): Step {
  return async (side, draw) => step(side, draw, await side.idOf("organization", { slug: draw.slug }));
}

const ACCOUNTS = {
  signUp: (side, { name, profile }) => side.post(name, "signUpEmail", { ...credentials(name), ...profile }),
  signIn: (side, { name, password }) => side.post(name, "signInEmail", { email: emailOf(name), password }),
  signInOnPhone: (side, { name }) => side.post(`${name}'s phone`, "signInEmail", credentials(name)),
  signOut: (side, { name }) => side.post(name, "signOut"),
  updateUser: (side, { name, profile }) => side.post(name, "updateUser", profile),
  revokeOthers: (side, { name }) => side.post(name, "revokeOtherSessions"),
  deleteUser: (side, { name, password }) => side.post(name, "deleteUser", { password }),
  changePassword: (side, { name, password, choice }) =>
    side.post(name, "changePassword", {
      currentPassword: PASSWORD,
      newPassword: password,
      revokeOtherSessions: choice > 0,
    }),
  async reset(side, { name, password, choice }) {
    if (choice > 0) await side.post(name, "requestPasswordReset", { email: emailOf(name) });
    await side.post(name, "resetPassword", { token: side.app.mails.at(-1), newPassword: password });
  },
  async look(side, { name }) {
    await side.get(`${name}'s phone`, "getSession");
    for (const endpoint of ["getSession", "listSessions", "listUserAccounts", "listOrganizations"])
      await side.get(name, endpoint);
  },
  deploy: (side, { choice }) =>
    side.deploy({ credits: { type: "number", required: false, index: true, defaultValue: choice } }),
} satisfies Record<string, Step>;

const CODES = {
  async doubleClick(side, { name }) {
    const ask = (): Promise<unknown> =>
      side.post(name, "sendVerificationOTP", { email: emailOf(name), type: "sign-in" });
    await Promise.all([ask(), ask()]);
    await ask(); // either of the two codes may be the valid one
    // A lookup also deletes expired codes, and a request only makes one if it has lost the race.
    await side.get(name, "getVerificationOTP", { email: emailOf(name), type: "sign-in" });
  },
  useCode: (side, draw) =>
    side.post(draw.name, "signInEmailOTP", { email: emailOf(draw.name), otp: codeOf(side, draw) }),
  async verifyAddress(side, draw) {
    const email = emailOf(draw.name);
    await side.post(draw.name, "sendVerificationOTP", { email, type: "email-verification" });
    await side.post(draw.name, "verifyEmailOTP", { email, otp: codeOf(side, draw) });
  },
  async enableTwoFactor(side, { name, password }) {
    const codes = (await side.post(name, "enableTwoFactor", { password }))?.["backupCodes"];
    if (codes) side.backupCodes.set(name, codes as string[]);
  },
  disableTwoFactor: (side, { name, password }) => side.post(name, "disableTwoFactor", { password }),
  async mailedFactor(side, draw) {
    await ACCOUNTS.signIn(side, draw);
    await side.post(draw.name, "sendTwoFactorOTP");
    await side.post(draw.name, "verifyTwoFactorOTP", { code: codeOf(side, draw) });
  },
  async backupFactor(side, draw) {
    await ACCOUNTS.signIn(side, draw);
    await side.post(draw.name, "verifyBackupCode", { code: side.backupCodes.get(draw.name)?.[draw.choice] ?? "wrong" });
  },
} satisfies Record<string, Step>;

const ADMINS = {
  ban: byAdmin("banUser", ({ choice }) => ({ banExpiresIn: 10 * choice })),
  unban: byAdmin("unbanUser"),
  setRole: byAdmin("setRole", ({ choice }) => ({ role: choice > 0 ? "user" : "admin" })),
  setPassword: byAdmin("setUserPassword", ({ password }) => ({ newPassword: password })),
  edit: byAdmin("adminUpdateUser", ({ profile }) => ({ data: profile })),
  sessions: byAdmin("listUserSessions"),
  revoke: byAdmin("revokeUserSessions"),
  remove: byAdmin("removeUser"),
  async listUsers(side, { other, choice }) {
    const queries = [
      { sortBy: "createdAt", sortDirection: "desc", limit: 2, offset: choice },
      { searchValue: other.slice(choice) },
      { filterField: "age", filterValue: "42" },
      { filterField: "credits", filterValue: choice },
      { filterField: "subscribed", filterValue: choice > 0 },
    ];
    for (const query of queries) await side.get(ADMIN, "listUsers", query);
  },
} satisfies Record<string, Step>;

const ORGANIZATIONS = {
  found: (side, { slug }) => side.post(slug, "createOrganization", { name: slug, slug, metadata: { seats: [1, "2"] } }),
  invite: inOrganization((side, { slug, other, choice }, organizationId) =>
    side.post(slug, "createInvitation", { organizationId, email: emailOf(other), role: ROLES[choice] }),
  ),
  async answer(side, { name, choice }) {
    const invitationId = await side.idOf("invitation", { email: emailOf(name) });
    await side.post(name, choice > 0 ? "acceptInvitation" : "rejectInvitation", { invitationId });
  },
  join: inOrganization(async (side, { slug, other }, organizationId) =>
    side.post(slug, "addMember", { organizationId, userId: await userOf(side, other), role: "member" }),
  ),
  promote: inOrganization(async (side, { slug, other, choice }, organizationId) => {
    const memberId = await side.idOf("member", { organizationId, userId: await userOf(side, other) });
    await side.post(slug, "updateMemberRole", { organizationId, memberId, role: ROLES[choice] });
  }),
  expel: inOrganization((side, { slug, other }, organizationId) =>
    side.post(slug, "removeMember", { organizationId, memberIdOrEmail: emailOf(other) }),
  ),
  leave: inOrganization((side, { name }, organizationId) => side.post(name, "leaveOrganization", { organizationId })),
  team: inOrganization(async (side, { slug, other, choice }, organizationId) => {
    if (choice === 2) await side.post(slug, "createTeam", { organizationId, name: other });
    const body = {
      organizationId,
      teamId: await side.idOf("team", { organizationId }),
      userId: await userOf(side, other),
    };
    await side.post(slug, choice > 0 ? "addTeamMember" : "removeTeam", body);
  }),
  visit: inOrganization(async (side, { name }, organizationId) => {
    await side.post(name, "setActiveOrganization", { organizationId });
    for (const endpoint of ["getFullOrganization", "listMembers", "listInvitations"])
      await side.get(name, endpoint, { organizationId });
  }),
  dissolve: inOrganization((side, { name }, organizationId) =>
    side.post(name, "deleteOrganization", { organizationId }),
  ),
} satisfies Record<string, Step>;

async function appointAdmin(side: Side): Promise<void> {
  await side.post(ADMIN, "signUpEmail", credentials(ADMIN));
  await side.app.adapter.update({ model: "user", where: whereOf({ name: ADMIN }), update: { role: "admin" } });
}

export const STEPS: Readonly<Record<string, Step>> = {
  ...ACCOUNTS,
  ...CODES,
  ...ADMINS,
  ...ORGANIZATIONS,
  appointAdmin,
};

const DRAW = fc.record({
  // The second part keeps users signed in, and organizations alive.
  step: fc.constantFrom(
    ...Object.keys(STEPS),
    "signUp",
    "signUp",
    "signIn",
    "signIn",
    "signIn",
    "found",
    "invite",
    "join",
  ),
  name: fc.constantFrom(...NAMES),
  other: fc.constantFrom(...NAMES),
  slug: fc.constantFrom("ann", "ann", "bob"),
  password: fc.oneof({ arbitrary: fc.constant(PASSWORD), weight: 9 }, fc.constant("another password")),
  profile: fc.record({ age: fc.constantFrom(...AGES), subscribed: fc.constantFrom(true, false, 1, 0, "1", "0", "on") }),
  choice: fc.nat(2),
  // Codes, invitations and sessions expire.
  afterSeconds: fc.oneof({ arbitrary: fc.constant(1), weight: 25 }, fc.constantFrom(400, 4_000, 300_000)),
});

const PLAIN = { name: "ann", other: "bob", slug: "ann", password: PASSWORD, profile: {}, choice: 1, afterSeconds: 1 };

/** What precedes each flow. */
export const OPENING = [
  ...NAMES.map((name) => ({ ...PLAIN, step: "signUp", name })),
  ...["appointAdmin", "found", "join"].map((step) => ({ ...PLAIN, step })),
  { ...PLAIN, step: "invite", other: "cy" },
];
export const FLOW = fc.array(fc.noBias(DRAW), { maxLength: 100, size: "max" });
