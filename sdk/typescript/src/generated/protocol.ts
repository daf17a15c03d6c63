// Generated from the operation table by tools/typescript_types.py. Do not edit; run `make fix`.

/** An id: 16 hexadecimal digits. */
export type Id = string;
/** How bytes are written as text; `utf-8` if absent. */
export type Encoding = "utf-8" | "base64";

export interface Alarm {
  member: Id;
  alarm: string;
  index: number;
}

export interface AlarmDisarm {
  member?: Id;
  alarm?: string;
}

export type AlarmList = Record<string, never>;

export interface AlarmListResult {
  alarms: Alarm[];
}

export interface ApiKeyCreate {
  user: string;
  role?: string;
  expires_ms?: number;
  label?: string;
  secret?: string;
  key?: Id;
}

export interface ApiKeyCreateResult {
  key: Id;
  secret: string;
  auth_revision: number;
}

export interface ApiKeyInfo {
  key: Id;
  user: string;
  role: string;
  expires_ms: number;
  label: string;
  created_ms: number;
}

export interface ApiKeyList {
  user?: string;
}

export interface ApiKeyListResult {
  keys: ApiKeyInfo[];
}

export interface ApiKeyRevoke {
  key: Id;
}

export type AuthDisable = Record<string, never>;

export type AuthEnable = Record<string, never>;

export interface AuthInit {
  password?: string;
}

export interface AuthResult {
  auth_revision: number;
}

export type AuthStatus = Record<string, never>;

export interface AuthStatusResult {
  enabled: boolean;
  auth_revision: number;
}

export interface Awaited {
  kind: string;
  namespace: string;
  name: string;
  also: string[];
}

export interface Awaiting {
  kind: string;
  name: string;
  waiting: number;
  holders: WaitParty[];
  waiters: WaitParty[];
}

export interface BackupReport {
  interval_ms: number;
  saved_ms: number;
  file: string;
  revision: number;
  size_bytes: number;
  kept: number;
  failed_ms: number;
  error: string;
}

export interface Blame {
  key?: string;
  key_encoding?: Encoding;
  domain?: string;
  namespace?: string;
  name?: string;
  limit?: number;
  before?: number;
}

export interface BlameLine {
  revision: number;
  kind: string;
  what: string;
  actor: string;
  origin: string;
  cause: string;
  operation: string;
  trace: string;
  clock_ms: number;
}

export interface BlameResult {
  lines: BlameLine[];
  compact_revision: number;
  more: boolean;
}

export interface Cancel {
  stream: number;
}

export interface ClusterEvent {
  id: number;
  time_ms: number;
  kind: string;
  level: string;
  what: string;
  count: number;
  first_ms: number;
  revision: number;
  domain: string;
  namespace: string;
  name: string;
  subject: string;
}

export interface ClusterEvents {
  after?: number;
}

export interface ClusterEventsResult {
  events: ClusterEvent[];
  since_ms: number;
  time_ms: number;
}

export interface ClusterFinding {
  kind: string;
  level: string;
  found: string;
  advice: string;
  since_ms: number;
  member: Id;
  domain: string;
  namespace: string;
  name: string;
  command: string;
  observer: string;
  process: FindingProcess | null;
}

export type ClusterFindings = Record<string, never>;

export interface ClusterFindingsResult {
  findings: ClusterFinding[];
  time_ms: number;
  vanished: VanishedObject[];
}

export type ClusterMembers = Record<string, never>;

export interface ClusterMembersResult {
  members: MemberInfo[];
}

export interface ClusterMetrics {
  names?: string[];
  after_ms?: number;
}

export interface ClusterMetricsResult {
  times_ms: number[];
  thousandths: Record<string, (number | null)[]>;
}

export interface ClusterSample {
  member: Id;
  time_ms: number;
  leader: Id;
  term: number;
  leaderless_ms: number;
  read_us: number;
  members: MemberStanding[];
}

export type ClusterStatus = Record<string, never>;

export interface ClusterStatusResult {
  cluster: Id;
  member: Id;
  name: string;
  version: string;
  leader: Id;
  role: string;
  term: number;
  index: number;
  applied_index: number;
  revision: number;
  compact_revision: number;
  live_keys: number;
  bytes_used: number;
  bytes_quota: number;
  alarms: string[];
  connections: number;
  watches: number;
  leases: number;
  uptime_ms: number;
  commit_index: number;
  reads: number;
  writes: number;
  format: number;
  reads_format: number;
  differs_from: number;
  backup: BackupReport | null;
  engine: string;
  behind: number;
  errors: number;
  timed_writes: number;
  timed_write_us: number;
  origin: number;
}

export type ClusterWatch = Record<string, never>;

export interface Compact {
  revision: number;
  physical?: boolean;
}

export interface CompactResult {
  revision: number;
}

export interface Compare {
  target: "version" | "create" | "mod" | "value" | "lease";
  result: "equal" | "greater" | "less" | "not_equal";
  key: string;
  key_encoding?: Encoding;
  number?: number;
  value?: string;
  encoding?: Encoding;
  range_end?: string;
  range_end_encoding?: Encoding;
}

export interface ConnectedConsumer {
  process: string;
  peer: string;
  member: Id;
  pattern: string;
}

export interface ConnectedConsumers {
  consumers: ConnectedConsumer[];
  incomplete: Id[];
}

export interface ConnectedConsumersGet {
  namespace?: string;
  name: string;
}

export interface ConsumerActivity {
  acknowledged_ms: number;
  observed_since_ms: number;
}

export interface ConsumerActivityGet {
  namespace?: string;
  name: string;
}

export interface ConsumerExcessGet {
  namespace?: string;
  name: string;
}

export interface ConsumerGroupFollow {
  namespace?: string;
  name: string;
  credit?: number;
  pattern?: string;
  process?: string;
}

export interface ConsumerGroupGet {
  namespace?: string;
  name: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface ConsumerGroupInfo {
  namespace: string;
  name: string;
  pattern: string;
  start: string;
  ack_within_ms: number;
  tries: number;
  ordered_by: string;
  created_ms: number;
  under_way: number;
  members: number;
  waiting: number;
  dead: number;
  since_ms: number;
  headers: Record<string, string>;
  hold: boolean;
  backoff_ms: number;
  backoff_max_ms: number;
  patterns: string[];
  dead_bytes: number;
  dropped: number;
  missed: number;
  is_stopped: boolean;
}

export interface ConsumerGroupList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface ConsumerGroupListResult {
  groups: ConsumerGroupInfo[];
  next: string;
}

export interface ConsumerGroupRemove {
  namespace?: string;
  name: string;
  if_created_ms?: number | null;
}

export interface ConsumerGroupResult {
  revision: number;
  changed: boolean;
  ack_within_ms: number;
}

export interface ConsumerGroupRewind {
  namespace?: string;
  name: string;
  start?: string;
  since_ms?: number;
}

export interface ConsumerGroupSet {
  namespace?: string;
  name: string;
  pattern?: string;
  start?: string;
  ack_within_ms?: number | null;
  tries?: number | null;
  ordered_by?: string | null;
  since_ms?: number;
  headers?: Record<string, string> | null;
  hold?: boolean | null;
  backoff_ms?: number | null;
  backoff_max_ms?: number | null;
  joins?: boolean;
  discard?: boolean;
  if_settings?: ExpectedSettings | null;
}

export interface ConsumerGroupSetResult {
  revision: number;
  changed: boolean;
  ack_within_ms: number;
  differences: string[];
  tries: number;
}

export interface ConsumerPosition {
  topic: string;
  next_sequence: number;
  behind: number;
}

export interface ConsumerPositionList {
  namespace?: string;
  name: string;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface ConsumerPositionListResult {
  positions: ConsumerPosition[];
  next: string;
}

export interface Credit {
  stream: number;
  amount: number;
}

export interface DeadLetter {
  id: string;
  topic: string;
  sequence: number;
  tries: number;
  reason: string;
  died_ms: number;
  published_ms: number;
  payload: string;
  encoding: Encoding;
  headers: Record<string, string>;
}

export interface DeadLetterCount {
  count: number;
}

export interface DeadLetterDrop {
  namespace?: string;
  name: string;
  ids?: string[];
}

export interface DeadLetterDropAll {
  namespace?: string;
  name: string;
  up_to_revision?: number;
}

export interface DeadLetterList {
  namespace?: string;
  name: string;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface DeadLetterListResult {
  letters: DeadLetter[];
  next: string;
}

export interface DeadLetterReplay {
  namespace?: string;
  name: string;
  ids?: string[];
}

export interface DeadLetterReplayAll {
  namespace?: string;
  name: string;
  up_to_revision?: number;
}

export interface DeadLetterResult {
  revision: number;
  count: number;
  left: number;
}

export type Defragment = Record<string, never>;

export interface DefragmentResult {
  freed_bytes: number;
}

export interface Delete {
  key: string;
  key_encoding?: Encoding;
  range_end?: string;
  range_end_encoding?: Encoding;
  prev_kv?: boolean;
  guard?: Guard | null;
}

export interface DeleteResult {
  revision: number;
  deleted: number;
  prev_kvs: KeyValue[];
}

export interface Delivery {
  number: number;
  tries: number;
  message: TopicMessage;
}

export interface DepartedService {
  namespace: string;
  service: string;
  instance: string;
  status: string;
  left_ms: number;
  revision: number;
  is_expired: boolean;
}

export interface DepartedServiceList {
  namespace?: string;
  prefix?: string;
}

export interface DepartedServiceListResult {
  services: DepartedService[];
}

export interface DiscoveryGet {
  namespace?: string;
  token: string;
  revision?: number;
}

export interface DiscoveryInfo {
  namespace: string;
  token: string;
  size: number;
  members: DiscoveryMember[];
  complete: boolean;
  created_ms: number;
  expires_ms: number;
}

export interface DiscoveryMember {
  member: Id;
  name: string;
  peer_urls: string[];
  revision: number;
  registered_ms: number;
}

export interface DiscoveryNew {
  namespace?: string;
  size?: number;
  token?: string;
}

export interface DiscoveryNewResult {
  revision: number;
  token: string;
  size: number;
}

export interface DiscoveryRegister {
  namespace?: string;
  token: string;
  member: Id;
  name: string;
  peer_urls: string[];
}

export interface DomainPermission {
  action: string;
  namespace: string;
  name: string;
}

export interface DomainPermissionParams {
  action: string;
  namespace?: string;
  name?: string;
}

export interface ElectionCampaign {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  value?: string;
  encoding?: Encoding;
  ticket?: string;
  timeout_ms?: number | null;
  follow?: boolean;
  holds?: Guard[];
}

export interface ElectionCancel {
  namespace?: string;
  name: string;
  ticket: string;
}

export interface ElectionCandidate {
  ticket: string;
  session: Id;
  owner: string;
  since_ms: number;
  timeout_ms: number | null;
  application: string;
  host: string;
  pid: number;
}

export interface ElectionChange {
  revision: number;
  kind: string;
  leader: ElectionLeader | null;
}

export interface ElectionGet {
  namespace?: string;
  name: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface ElectionHandOver {
  namespace?: string;
  name: string;
  to?: string;
  within_ms?: number;
  reason?: string;
  token?: number;
}

export interface ElectionInfo {
  namespace: string;
  name: string;
  leader: ElectionLeader | null;
  candidates: ElectionCandidate[];
  waiting: number;
}

export interface ElectionLeader {
  token: number;
  session: Id;
  owner: string;
  ticket: string;
  since_ms: number;
  value: string;
  encoding: Encoding;
  application: string;
  host: string;
  pid: number;
  waits_for: Awaited | null;
  asked_to_leave: string;
}

export interface ElectionList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface ElectionListResult {
  elections: ElectionInfo[];
  next: string;
}

export interface ElectionObserve {
  namespace?: string;
  name: string;
  start_revision?: number;
  credit?: number;
}

export interface ElectionProclaim {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
  value: string;
  encoding?: Encoding;
}

export interface ElectionResign {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
}

export interface ElectionResult {
  revision: number;
  done: boolean;
}

export interface ElectionTicket {
  namespace?: string;
  name: string;
  ticket: string;
  follow?: boolean;
}

export interface EndedBatch {
  owner: string;
  token: number;
  used: number;
}

export interface Event {
  type: "put" | "delete";
  kv: KeyValue;
  prev_kv: KeyValue | null;
}

export interface Excess {
  messages: number;
  held: number;
}

export interface ExpectedSettings {
  created_ms?: number | null;
  ack_within_ms?: number | null;
  tries?: number | null;
  ordered_by?: string | null;
  headers?: Record<string, string> | null;
  hold?: boolean | null;
  backoff_ms?: number | null;
  backoff_max_ms?: number | null;
}

export interface FindingProcess {
  application: string;
  host: string;
  pid: number;
  address: string;
  user: string;
}

export interface FoundName {
  kind: string;
  name: string;
  part: string;
  about: string;
  holder_process: string;
}

export interface GivenBack {
  number: number;
  reason?: string;
  delay_ms?: number;
  is_dead?: boolean;
  is_unused?: boolean;
}

export interface GrantHistory {
  domain: string;
  name: string;
  namespace?: string;
  limit?: number;
  before?: number;
}

export interface GrantHistoryResult {
  grants: PastGrant[];
  compact_revision: number;
  more: boolean;
}

export interface GroupArrive {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  generation: number;
  number: number;
  barrier?: string;
}

export interface GroupFollow {
  namespace?: string;
  name: string;
  ticket: string;
}

export interface GroupGet {
  namespace?: string;
  name: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface GroupInfo {
  namespace: string;
  name: string;
  size: number;
  generation: number;
  members: number;
  reserve: number;
  barrier: string;
  arrived: number;
  places: GroupPlace[];
  parts: number;
}

export interface GroupJoin {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  size?: number;
  ticket?: string;
  reason?: string;
  follow?: boolean;
  parts?: number;
}

export interface GroupLeave {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
}

export interface GroupList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface GroupListResult {
  groups: GroupInfo[];
  next: string;
}

export interface GroupPlace {
  rank: number;
  token: number;
  session: Id;
  owner: string;
  ticket: string;
  since_ms: number;
  has_arrived: boolean;
  reason: string;
  application: string;
  host: string;
  pid: number;
}

export interface GroupRemove {
  namespace?: string;
  name: string;
  ticket: string;
  reason?: string;
}

export interface GroupResult {
  revision: number;
  changed: boolean;
}

export interface GroupState {
  revision: number;
  generation: number;
  members: number;
  rank: number;
  token: number;
  passed_generation: number;
  passed: number;
}

export interface GroupTicket {
  namespace?: string;
  name: string;
  ticket: string;
  follow?: boolean;
}

export interface Guard {
  kind: string;
  namespace: string;
  name: string;
  token: number;
  session: Id;
  owner: string;
}

export interface HandOverResult {
  revision: number;
  token: number;
  successor: string;
  host: string;
}

export interface HashKeys {
  revision?: number;
}

export interface HashKeysResult {
  hash: number;
  revision: number;
  compact_revision: number;
}

export interface Header {
  cluster: Id;
  member: Id;
  term: number;
  revision: number;
  members: number;
  clock_ms: number;
  leaderless_ms: number;
}

export interface Hello {
  version?: number;
  client?: Id;
  cluster?: Id;
  agent?: string;
  features?: string[];
}

export interface HelloResult {
  version: number;
  client: Id;
  resumed: boolean;
  cluster: Id;
  member: Id;
  member_name: string;
  server: string;
  features: string[];
  endpoints: string[];
  max_request_bytes: number;
  max_in_flight: number;
  leaderless_ms: number;
  reached: Id[];
  revision_jumps: RevisionJump[];
}

export interface Identity {
  user: string;
  roles: string[];
  scope: string;
  expires_ms: number;
  clock_ms: number;
  enabled: boolean;
  keys: KeyPermission[];
  domains: DomainPermission[];
  insecure_open: boolean;
}

export interface InFlightList {
  namespace?: string;
  name: string;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface InFlightListResult {
  messages: InFlightMessage[];
  next: string;
}

export interface InFlightMessage {
  id: string;
  topic: string;
  sequence: number;
  tries: number;
  session: Id;
  application: string;
  host: string;
  pid: number;
  is_started: boolean;
  started_ms: number;
}

export interface Instance {
  namespace: string;
  service: string;
  instance: string;
  session: Id;
  address: string;
  port: number;
  tags: string[];
  metadata: Record<string, string>;
  zone: string;
  version: string;
  weight: number;
  status: string;
  status_reason: string;
  registered_ms: number;
  revision: number;
  probe: Probe | null;
  status_after_probe: string;
  sources: StatusSources | null;
}

export interface InstanceHistory {
  instance: string;
  status: string;
  since_ms: number;
  is_since_exact: boolean;
  changes: StatusChange[];
}

export interface JobAbandon {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token?: number;
}

export interface JobFinish {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
  outcome?: string;
  outcome_encoding?: Encoding;
  error?: string | null;
  expire_after_ms?: number;
}

export interface JobFollow {
  namespace?: string;
  name: string;
}

export interface JobForget {
  namespace?: string;
  name: string;
  token?: number;
}

export interface JobGet {
  namespace?: string;
  name: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface JobInfo {
  namespace: string;
  name: string;
  state: string;
  runner: JobRunner | null;
  last: JobRun | null;
}

export interface JobList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface JobListResult {
  jobs: JobInfo[];
  next: string;
}

export interface JobResult {
  revision: number;
  changed: boolean;
}

export interface JobRun {
  token: number;
  state: string;
  started_ms: number;
  ended_ms: number;
  outcome: string;
  outcome_encoding?: Encoding;
  error: string;
  work: string;
  application: string;
  host: string;
  pid: number;
  expire_after_ms: number;
}

export interface JobRunner {
  token: number;
  session: Id;
  owner: string;
  since_ms: number;
  work: string;
  application: string;
  host: string;
  pid: number;
}

export interface JobStart {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  work?: string;
}

export interface JobStartResult {
  token: number;
  job: JobInfo;
}

export interface KeyPermission {
  access: "read" | "write" | "readwrite";
  key: string;
  key_encoding?: Encoding;
  range_end: string;
  range_end_encoding?: Encoding;
}

export interface KeyPermissionParams {
  access: "read" | "write" | "readwrite";
  key: string;
  key_encoding?: Encoding;
  range_end?: string;
  range_end_encoding?: Encoding;
}

export interface KeyValue {
  key: string;
  key_encoding?: Encoding;
  create_revision: number;
  mod_revision: number;
  version: number;
  lease: Id;
  value: string;
  encoding: Encoding;
}

export interface KindUsage {
  kind: string;
  bytes: number;
  objects: number;
  overhead_bytes: number;
}

export interface LastWill {
  frame: string;
  frame_encoding?: Encoding;
}

export interface LatchArrival {
  party: string;
  revision: number;
  since_ms: number;
}

export interface LatchArrive {
  namespace?: string;
  name: string;
  party: string;
  count: number;
  parties?: string[];
  expire_after_ms?: number;
}

export interface LatchArriveResult {
  revision: number;
  arrived: number;
  count: number;
}

export interface LatchFollow {
  namespace?: string;
  name: string;
  count?: number;
  parties?: string[];
}

export interface LatchGet {
  namespace?: string;
  name: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface LatchInfo {
  namespace: string;
  name: string;
  count: number;
  arrived: number;
  opened: number;
  arrivals: LatchArrival[];
  missing: string[];
  expire_after_ms: number;
}

export interface LatchList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface LatchListResult {
  latches: LatchInfo[];
  next: string;
}

export interface LatchReset {
  namespace?: string;
  name: string;
}

export interface LatchResult {
  revision: number;
  changed: boolean;
}

export interface LatchState {
  is_open: boolean;
  opened: number;
}

export interface LeaderMove {
  member?: Id;
}

export interface LeaderMoveResult {
  former: Id;
  leader: Id;
}

export interface LeaseGrant {
  ttl_ms: number;
  lease?: Id;
}

export interface LeaseGrantResult {
  lease: Id;
  ttl_ms: number;
}

export interface LeaseInfo {
  lease: Id;
  ttl_ms: number;
  remaining_ms: number;
  keys: string[];
  keys_encoding?: Encoding;
}

export interface LeaseKeepAlive {
  leases: Id[];
}

export interface LeaseKeepAliveResult {
  ttls_ms: number[];
}

export interface LeaseList {
  limit?: number;
  page?: string;
}

export interface LeaseListResult {
  leases: LeaseInfo[];
  next: string;
}

export interface LeaseRevoke {
  lease: Id;
}

export interface LeaseRevokeResult {
  revision: number;
  deleted: number;
}

export interface LeaseTimeToLive {
  lease: Id;
  keys?: boolean;
}

export interface LimitCancel {
  namespace?: string;
  name: string;
  ticket: string;
}

export interface LimitCharge {
  namespace?: string;
  name: string;
  rate: number;
  per_ms: number;
  burst: number;
  units: number;
}

export interface LimitGet {
  namespace?: string;
  name: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface LimitHolder {
  token: number;
  session: Id;
  owner: string;
  ticket: string;
  since_ms: number;
  units: number;
  application: string;
  host: string;
  pid: number;
}

export interface LimitInfo {
  namespace: string;
  name: string;
  rate: number;
  per_ms: number;
  burst: number;
  taken: number;
  free: number;
  holders: LimitHolder[];
  queue: LimitWaiter[];
  waiting: number;
}

export interface LimitList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface LimitListResult {
  limits: LimitInfo[];
  next: string;
}

export interface LimitRemove {
  namespace?: string;
  name: string;
}

export interface LimitResize {
  namespace?: string;
  name: string;
  rate: number;
  per_ms: number;
  burst: number;
}

export interface LimitResult {
  revision: number;
  changed: boolean;
}

export interface LimitSettle {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
  used: number;
}

export interface LimitTake {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  rate: number;
  per_ms: number;
  burst: number;
  units?: number;
  ticket?: string;
  timeout_ms?: number | null;
  follow?: boolean;
  ended?: EndedBatch[];
  try_once?: boolean;
}

export interface LimitTicket {
  namespace?: string;
  name: string;
  ticket: string;
  follow?: boolean;
}

export interface LimitWaiter {
  ticket: string;
  session: Id;
  owner: string;
  since_ms: number;
  timeout_ms: number | null;
  units: number;
  application: string;
  host: string;
  pid: number;
}

export interface LockAcquire {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  ticket?: string;
  timeout_ms?: number | null;
  reason?: string;
  follow?: boolean;
  holds?: Guard[];
  shared?: boolean;
  also?: string[];
}

export interface LockCancel {
  namespace?: string;
  name: string;
  ticket: string;
}

export interface LockForceRelease {
  namespace?: string;
  name: string;
  reason: string;
  token?: number;
  ticket?: string;
}

export interface LockGet {
  namespace?: string;
  name: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface LockHandOver {
  namespace?: string;
  name: string;
  to?: string;
  within_ms?: number;
  reason?: string;
  token?: number;
}

export interface LockHolder {
  token: number;
  session: Id;
  owner: string;
  ticket: string;
  since_ms: number;
  reason: string;
  application: string;
  host: string;
  pid: number;
  waits_for: Awaited | null;
  asked_to_leave: string;
  also: string[];
}

export interface LockInfo {
  namespace: string;
  name: string;
  holder: LockHolder | null;
  queue: LockWaiter[];
  waiting: number;
  shared: boolean;
  holders: LockHolder[];
}

export interface LockList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface LockListResult {
  locks: LockInfo[];
  next: string;
}

export interface LockRelease {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
}

export interface LockReleaseResult {
  revision: number;
  released: boolean;
}

export interface LockShare {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
}

export interface LockTicket {
  namespace?: string;
  name: string;
  ticket: string;
  follow?: boolean;
}

export interface LockTxn {
  namespace?: string;
  name: string;
  txn: Txn;
  also?: string[];
}

export interface LockWaiter {
  ticket: string;
  session: Id;
  owner: string;
  since_ms: number;
  timeout_ms: number | null;
  reason: string;
  application: string;
  host: string;
  pid: number;
  shared: boolean;
  also: string[];
}

export interface Login {
  user: string;
  password: string;
}

export interface LoginResult {
  token: string;
  user: string;
  expires_ms: number;
  auth_revision: number;
  clock_ms: number;
}

export interface MemberAdd {
  peer_urls: string[];
  name?: string;
  is_learner?: boolean;
  promote_when_ready?: boolean;
  member?: Id;
}

export interface MemberChangeResult {
  member: MemberInfo;
  members: MemberInfo[];
}

export interface MemberInfo {
  member: Id;
  name: string;
  peer_urls: string[];
  client_urls: string[];
  is_learner: boolean;
  is_started: boolean;
  promote_when_ready: boolean;
}

export interface MemberPromote {
  member: Id;
}

export interface MemberRemove {
  member: Id;
}

export interface MemberStanding {
  member: MemberInfo;
  heard_ms: number;
  round_trip_us: number;
  status: ClusterStatusResult | null;
}

export interface MemberUpdate {
  member: Id;
  peer_urls: string[];
}

export interface MessageComplete {
  namespace?: string;
  name: string;
  session: Id;
  token: number;
  number: number;
  puts?: Put[];
  deletes?: Delete[];
  publishes?: Omit<TopicPublish, "namespace">[];
  extend?: number[] | null;
}

export interface MessageDraft {
  topic: string;
  payload: string;
  encoding?: Encoding;
  headers?: Record<string, string>;
  id?: string;
  expected_sequence?: number | null;
  delay_ms?: number;
  at_ms?: number;
}

export interface MessageSettle {
  namespace?: string;
  name: string;
  session: Id;
  token: number;
  begun?: number[];
  done?: number[];
  back?: GivenBack[];
  extend?: number[] | null;
  at_once?: number[];
  together?: number[];
}

export interface MessageTake {
  namespace?: string;
  name: string;
  session: Id;
  limit?: number;
  topics?: string[];
  begin?: number;
  pattern?: string;
  max_bytes?: number;
}

export interface MessagesReady {
  topics: string[];
}

export interface MessagesSettled {
  revision: number;
  changed: boolean;
  ack_within_ms: number;
  missing: number[];
  gaps: Omit<TopicGap, "type">[];
}

export interface MessagesTaken {
  token: number;
  deliveries: Delivery[];
  gaps: Omit<TopicGap, "type">[];
  has_more: boolean;
  ack_within_ms: number;
  is_alone: boolean;
  is_timed: boolean | null;
}

export interface NameSearch {
  text: string;
  namespace?: string;
  limit?: number;
}

export interface NamespaceAdd {
  namespace?: string;
  prefix?: string;
  max_bytes?: number | null;
  max_objects?: number | null;
}

export interface NamespaceAddResult {
  revision: number;
  changed: boolean;
  prefix: string;
  roles: string[];
}

export interface NamespaceInfo {
  name: string;
  usage: Usage;
  prefix: string;
  roles: string[];
  is_removing: boolean;
}

export interface NamespaceList {
  prefix?: string;
  limit?: number;
  page?: string;
}

export interface NamespaceListResult {
  namespaces: NamespaceInfo[];
  next: string;
}

export interface NamespaceRemove {
  namespace?: string;
}

export interface NamespaceRemoveResult {
  revision: number;
  changed: boolean;
}

export interface OldestWaiting {
  topic: string;
  sequence: number;
  published_ms: number;
}

export interface OldestWaitingGet {
  namespace?: string;
  name: string;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface PastGrant {
  token: number;
  owner: string;
  session: Id;
  application: string;
  host: string;
  pid: number;
  since_ms: number;
  until_ms: number;
  ended_revision: number;
  ending: string;
  by: string;
  reason: string;
  account: string;
}

export type Ping = Record<string, never>;

export interface PlannedMessage {
  topic: string;
  id: string;
  at_ms: number;
  size: number;
  payload: string;
  encoding: Encoding;
}

export interface PlannedMessageCancel {
  namespace?: string;
  topic: string;
  id: string;
}

export interface PlannedMessageList {
  namespace?: string;
  pattern?: string;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface PlannedMessageListResult {
  messages: PlannedMessage[];
  next: string;
}

export interface Probe {
  kind: string;
  target: string;
  every_ms: number;
  failures: number;
}

export interface ProbeOptions {
  successes?: number;
  headers?: Record<string, string>;
  tls?: boolean;
  verify?: boolean;
  server_name?: string;
}

export interface ProbeParams {
  kind: string;
  target?: string;
  every_ms?: number;
  failures?: number;
}

export interface Progress {
  stream: number;
  max_staleness_ms?: number;
  others?: number[];
}

export interface Put {
  key: string;
  key_encoding?: Encoding;
  value?: string;
  encoding?: Encoding;
  lease?: Id;
  prev_kv?: boolean;
  ignore_value?: boolean;
  ignore_lease?: boolean;
  guard?: Guard | null;
}

export interface PutResult {
  revision: number;
  prev_kv: KeyValue | null;
}

export interface QuotaPut {
  namespace?: string;
  prefix?: string;
  max_bytes?: number | null;
  max_objects?: number | null;
}

export interface QuotaRemove {
  namespace?: string;
  prefix?: string;
}

export interface QuotaResult {
  revision: number;
  changed: boolean;
}

export interface Range {
  key: string;
  key_encoding?: Encoding;
  range_end?: string;
  range_end_encoding?: Encoding;
  limit?: number;
  revision?: number;
  sort_order?: "none" | "ascend" | "descend";
  sort_target?: "key" | "version" | "create" | "mod" | "value";
  keys_only?: boolean;
  count_only?: boolean;
  min_mod_revision?: number;
  max_mod_revision?: number;
  min_create_revision?: number;
  max_create_revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  min_revision?: number;
  space?: number;
}

export interface RangeResult {
  revision: number;
  kvs: KeyValue[];
  more: boolean;
  count: number;
}

export interface Reauthenticate {
  token: string;
}

export interface RecentLock {
  name: string;
  owner: string;
  application: string;
  host: string;
  pid: number;
  time_ms: number;
}

export interface RecentLockList {
  namespace?: string;
}

export interface RecentLockListResult {
  locks: RecentLock[];
}

export interface Retention {
  max_age_ms: number;
  max_messages: number;
  max_bytes: number;
}

export interface RetentionParams {
  max_age_ms?: number | null;
  max_messages?: number | null;
  max_bytes?: number | null;
}

export interface RetentionRule {
  pattern: string;
  retention: Retention;
  max_idle_ms: number;
}

export interface RetentionRuleDelete {
  namespace?: string;
  pattern: string;
}

export interface RetentionRuleList {
  namespace?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface RetentionRuleListResult {
  rules: RetentionRule[];
}

export interface RetentionRuleSet {
  namespace?: string;
  pattern: string;
  max_age_ms?: number | null;
  max_messages?: number | null;
  max_bytes?: number | null;
  max_idle_ms?: number | null;
}

export interface RevisionAt {
  clock_ms?: number;
}

export interface RevisionAtResult {
  revision: number;
  clock_ms: number;
  now_ms: number;
}

export interface RevisionJump {
  before: number;
  after: number;
}

export interface RoleAdd {
  role: string;
}

export interface RoleDelete {
  role: string;
}

export interface RoleGet {
  role: string;
}

export interface RoleGrant {
  role: string;
  key?: KeyPermissionParams | null;
  domain?: DomainPermissionParams | null;
}

export interface RoleInfo {
  role: string;
  keys: KeyPermission[];
  domains: DomainPermission[];
}

export type RoleList = Record<string, never>;

export interface RoleListResult {
  roles: string[];
}

export interface RoleRevoke {
  role: string;
  key?: KeyPermissionParams | null;
  domain?: DomainPermissionParams | null;
}

export interface RoleRule {
  role: string;
  issuer: string;
  pattern: string;
}

export interface RoleRuleAdd {
  role: string;
  issuer: string;
  pattern: string;
}

export interface RoleRuleDelete {
  role: string;
  issuer: string;
  pattern: string;
}

export type RoleRuleList = Record<string, never>;

export interface RoleRuleListResult {
  rules: RoleRule[];
}

export interface ScheduleBegin {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
}

export interface ScheduleCancel {
  namespace?: string;
  name: string;
  ticket: string;
}

export interface ScheduleFinish {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
  state?: string;
  text?: string;
}

export interface ScheduleGet {
  namespace?: string;
  name: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface ScheduleInfo {
  namespace: string;
  name: string;
  every: string;
  zone: string;
  overlap: string;
  late_ms: number;
  tries: number;
  keep: number;
  paused: boolean;
  next_ms: number;
  ready: number;
  workers: ScheduleWorker[];
  runs: ScheduledRunInfo[];
  missed: number;
}

export interface ScheduleJoin {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  ticket?: string;
  timeout_ms?: number | null;
  follow?: boolean;
  confirms?: boolean;
  offer_ms?: number;
}

export interface ScheduleList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface ScheduleListResult {
  schedules: ScheduleInfo[];
  next: string;
}

export interface SchedulePause {
  namespace?: string;
  name: string;
}

export interface ScheduleRemove {
  namespace?: string;
  name: string;
}

export interface ScheduleResult {
  revision: number;
  changed: boolean;
}

export interface ScheduleResume {
  namespace?: string;
  name: string;
}

export interface ScheduleRun {
  namespace?: string;
  name: string;
}

export interface ScheduleRunResult {
  revision: number;
  planned_ms: number;
}

export interface ScheduleSet {
  namespace?: string;
  name: string;
  every: string;
  zone?: string;
  overlap?: string;
  late_ms?: number;
  tries?: number;
  keep?: number;
}

export interface ScheduleTicket {
  namespace?: string;
  name: string;
  ticket: string;
  follow?: boolean;
}

export interface ScheduleWorker {
  session: Id;
  owner: string;
  since_ms: number;
  application: string;
  host: string;
  pid: number;
}

export interface ScheduledRunInfo {
  planned_ms: number;
  state: string;
  tries: number;
  token: number;
  started_ms: number;
  ended_ms: number;
  owner: string;
  application: string;
  host: string;
  pid: number;
  text: string;
  offset_s: number;
  times: number;
}

export interface SearchResult {
  names: FoundName[];
  is_whole: boolean;
}

export interface SemaphoreAcquire {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  limit: number;
  permits?: number;
  ticket?: string;
  timeout_ms?: number | null;
  reason?: string;
  follow?: boolean;
  holds?: Guard[];
}

export interface SemaphoreCancel {
  namespace?: string;
  name: string;
  ticket: string;
  reason?: string;
}

export interface SemaphoreGet {
  namespace?: string;
  name: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit_only?: boolean;
}

export interface SemaphoreHolder {
  token: number;
  session: Id;
  owner: string;
  ticket: string;
  since_ms: number;
  permits: number;
  reason: string;
  application: string;
  host: string;
  pid: number;
  waits_for: Awaited | null;
}

export interface SemaphoreInfo {
  namespace: string;
  name: string;
  limit: number;
  taken: number;
  holders: SemaphoreHolder[];
  queue: SemaphoreWaiter[];
  waiting: number;
}

export interface SemaphoreList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface SemaphoreListResult {
  semaphores: SemaphoreInfo[];
  next: string;
}

export interface SemaphoreRelease {
  namespace?: string;
  name: string;
  session: Id;
  owner: string;
  token: number;
}

export interface SemaphoreRemove {
  namespace?: string;
  name: string;
}

export interface SemaphoreResize {
  namespace?: string;
  name: string;
  limit: number;
}

export interface SemaphoreResult {
  revision: number;
  changed: boolean;
}

export interface SemaphoreTicket {
  namespace?: string;
  name: string;
  ticket: string;
  follow?: boolean;
}

export interface SemaphoreWaiter {
  ticket: string;
  session: Id;
  owner: string;
  since_ms: number;
  timeout_ms: number | null;
  permits: number;
  reason: string;
  application: string;
  host: string;
  pid: number;
}

export interface ServiceChange {
  type: "change";
  revision: number;
  changed: Instance[];
  removed: Instance[];
}

export interface ServiceDeregister {
  namespace?: string;
  service: string;
  instance: string;
  session?: Id;
}

export interface ServiceDiscover {
  namespace?: string;
  service: string;
  tags?: string[];
  metadata?: Record<string, string>;
  zone?: string;
  version?: string;
  statuses?: string[];
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface ServiceDiscoverResult {
  revision: number;
  instances: Instance[];
  next: string;
}

export interface ServiceHistory {
  namespace?: string;
  service: string;
  instances?: string[];
}

export interface ServiceHistoryResult {
  instances: InstanceHistory[];
  more: boolean;
}

export interface ServiceList {
  namespace?: string;
  prefix?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
  contains?: string;
}

export interface ServiceListResult {
  services: ServiceSummary[];
  next: string;
}

export interface ServiceOwner {
  namespace?: string;
  service: string;
  shards?: string;
  key?: string;
  leader?: string;
}

export interface ServiceRegister {
  namespace?: string;
  service: string;
  session: Id;
  instance?: string;
  address?: string;
  port?: number;
  tags?: string[];
  metadata?: Record<string, string>;
  zone?: string;
  version?: string;
  weight?: number;
  status?: string;
  renews?: Id;
  probe?: ProbeParams | null;
  probe_options?: ProbeOptions | null;
  report?: StatusReport | null;
  incarnation?: string[];
  permanent?: boolean;
  if_registered?: boolean;
}

export interface ServiceRegisterResult {
  revision: number;
  instance: string;
  created: boolean;
}

export interface ServiceResult {
  revision: number;
  changed: boolean;
}

export interface ServiceSetStatus {
  namespace?: string;
  service: string;
  instance: string;
  status: string;
  reason?: string;
  session?: Id;
  report?: StatusReport | null;
  host_drain?: boolean;
  if_operator?: string | null;
  if_host?: string | null;
}

export interface ServiceSnapshot {
  type: "snapshot";
  revision: number;
  instances: Instance[];
}

export interface ServiceSummary {
  namespace: string;
  service: string;
  instances: number;
  statuses: Record<string, number>;
  tags: string[];
}

export interface ServiceWatch {
  namespace?: string;
  service?: string;
  start_revision?: number;
  credit?: number;
  instance?: string;
}

export interface SessionClose {
  session: Id;
}

export interface SessionGet {
  session: Id;
}

export interface SessionInfo {
  session: Id;
  ttl_ms: number;
  remaining_ms: number;
  application: string;
  host: string;
  pid: number;
  actor: string;
  opened_ms: number;
  metadata: Record<string, string>;
  holds: string[];
  namespaces: string[];
  has_keys: boolean | null;
  held: string[] | null;
  awaited: string[] | null;
}

export interface SessionList {
  limit?: number;
  page?: string;
}

export interface SessionListResult {
  sessions: SessionInfo[];
  next: string;
}

export interface SessionOpen {
  ttl_ms: number;
  session?: Id;
  application?: string;
  host?: string;
  pid?: number;
  metadata?: Record<string, string>;
}

export interface SessionOpenResult {
  session: Id;
  ttl_ms: number;
}

export interface SignalBatch {
  type: "signals";
  signals: TopicSignal[];
}

export interface SignalSend {
  namespace?: string;
  topic: string;
  payload?: string;
  encoding?: Encoding;
  headers?: Record<string, string>;
}

export interface SignalsLost {
  type: "lost";
  count: number;
}

export interface SlowList {
  limit?: number;
}

export interface SlowListResult {
  requests: SlowRequest[];
  since_ms: number;
}

export interface SlowRequest {
  operation: string;
  about: string;
  took_us: number;
  at_ms: number;
  user: string;
  peer: string;
}

export interface StatusChange {
  revision: number;
  time_ms: number;
  status: string;
  reason: string;
}

export interface StatusReport {
  status?: string;
  reason?: string;
  check?: string;
  check_reason?: string;
  awaits_probe?: boolean;
}

export interface StatusSources {
  process: string;
  process_reason: string;
  check: string;
  check_reason: string;
  probe: string;
  probe_reason: string;
  operator: string;
  operator_reason: string;
  host: string;
  host_reason: string;
}

export interface StreamInfo {
  peer: string;
  user: string;
  client: Id;
  operation: string;
  space: number;
  key: string;
  key_encoding?: Encoding;
  range_end: string;
  range_end_encoding?: Encoding;
  namespace: string;
  name: string;
  state: string;
  lag: number;
}

export interface StreamList {
  limit?: number;
}

export interface StreamListResult {
  streams: StreamInfo[];
  total: number;
  others: number;
}

export interface SubscriptionInfo {
  namespace: string;
  pattern: string;
  name: string;
  session: Id;
  peer: string;
  positions: Record<string, number>;
  lag: number;
  headers: Record<string, string>;
}

export interface TicketReport {
  ticket: string;
  state: string;
  token: number;
  position: number;
  reason: string;
  within_ms: number;
  hand_over: number;
}

export interface TicketState {
  ticket: string;
  state: string;
  token: number;
  position: number;
  reason: string;
}

export interface TopicAnswer {
  payload: string;
  encoding: Encoding;
  headers: Record<string, string>;
}

export interface TopicCreate {
  namespace?: string;
  topic: string;
  retention?: RetentionParams | null;
  keep?: string[];
  reset?: string[];
  if_created_ms?: number | null;
  if_retention?: RetentionParams | null;
}

export interface TopicDelete {
  namespace?: string;
  topic: string;
  if_created_ms?: number | null;
}

export interface TopicDrain {
  namespace?: string;
  pattern: string;
  stream: number;
}

export interface TopicExcessGet {
  namespace?: string;
  topic: string;
  max_age_ms?: number;
  max_messages?: number;
  max_bytes?: number;
}

export interface TopicGap {
  type: "truncated";
  topic: string;
  first_sequence: number;
  after_sequence: number;
  predates_start: boolean;
}

export interface TopicGet {
  namespace?: string;
  topic: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
}

export interface TopicInfo {
  namespace: string;
  topic: string;
  retention: Retention;
  first_sequence: number;
  last_sequence: number;
  messages: number;
  bytes: number;
  created_ms: number;
  rule: string;
  max_idle_ms: number;
  last_message_ms: number;
  first_message_ms: number;
  removed_by_quota: number;
}

export interface TopicLast {
  namespace?: string;
  pattern?: string;
  headers?: Record<string, string>;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface TopicLastResult {
  messages: TopicMessage[];
  next: string;
}

export interface TopicList {
  namespace?: string;
  pattern?: string;
  revision?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  limit?: number;
  page?: string;
}

export interface TopicListResult {
  topics: TopicInfo[];
  next: string;
}

export interface TopicListen {
  namespace?: string;
  pattern: string;
  credit?: number;
  name?: string;
}

export interface TopicMessage {
  topic: string;
  sequence: number;
  revision: number;
  timestamp_ms: number;
  payload: string;
  encoding: Encoding;
  headers: Record<string, string>;
}

export interface TopicMessages {
  type: "messages";
  messages: TopicMessage[];
  revision: number;
}

export interface TopicPublish {
  namespace?: string;
  topic: string;
  payload: string;
  encoding?: Encoding;
  headers?: Record<string, string>;
  guard?: Guard | null;
  id?: string;
  expected_sequence?: number | null;
  delay_ms?: number;
  at_ms?: number;
}

export interface TopicPublishMany {
  namespace?: string;
  messages: MessageDraft[];
  guard?: Guard | null;
}

export interface TopicPublishManyResult {
  revision: number;
  messages: TopicPublishResult[];
}

export interface TopicPublishResult {
  revision: number;
  sequence: number;
  id: string;
  at_ms: number;
  changed: boolean;
}

export interface TopicQuestion {
  question: string;
  topic: string;
  payload: string;
  encoding: Encoding;
  headers: Record<string, string>;
  timeout_ms: number;
}

export interface TopicRead {
  namespace?: string;
  topic: string;
  first?: number;
  limit?: number;
  serializable?: boolean;
  max_staleness_ms?: number;
  since_ms?: number;
  headers?: Record<string, string>;
}

export interface TopicReadResult {
  first_sequence: number;
  last_sequence: number;
  messages: TopicMessage[];
  next_sequence: number;
  gap: Omit<TopicGap, "type"> | null;
}

export interface TopicReady {
  type: "ready";
  revision: number;
  clock_ms: number;
}

export interface TopicReply {
  namespace?: string;
  topic: string;
  question: string;
  payload?: string;
  encoding?: Encoding;
  headers?: Record<string, string>;
  error?: string;
  is_unused?: boolean;
}

export interface TopicRequest {
  namespace?: string;
  topic: string;
  payload?: string;
  encoding?: Encoding;
  headers?: Record<string, string>;
  timeout_ms?: number;
}

export interface TopicResult {
  revision: number;
  changed: boolean;
}

export interface TopicServe {
  namespace?: string;
  pattern: string;
  credit?: number;
  name?: string;
}

export interface TopicSignal {
  topic: string;
  payload: string;
  encoding: Encoding;
  headers: Record<string, string>;
}

export interface TopicSubscribe {
  namespace?: string;
  pattern: string;
  start?: string;
  position?: number;
  after?: Record<string, number>;
  credit?: number;
  session?: Id;
  name?: string;
  headers?: Record<string, string>;
  seen_revision?: number;
  ready_revision?: number;
  message_revision?: number;
}

export interface TopicSubscribers {
  namespace?: string;
  topic?: string;
}

export interface TopicSubscribersResult {
  subscriptions: SubscriptionInfo[];
}

export interface Txn {
  compare?: Compare[];
  success?: (({ type: "put" } & Put) | ({ type: "range" } & Range) | ({ type: "delete" } & Delete) | ({ type: "txn" } & Txn))[];
  failure?: (({ type: "put" } & Put) | ({ type: "range" } & Range) | ({ type: "delete" } & Delete) | ({ type: "txn" } & Txn))[];
  guard?: Guard | null;
}

export interface TxnResult {
  revision: number;
  succeeded: boolean;
  responses: (({ type: "put" } & PutResult) | ({ type: "range" } & RangeResult) | ({ type: "delete" } & DeleteResult) | ({ type: "txn" } & TxnResult))[];
}

export interface Usage {
  namespace: string;
  prefix: string;
  bytes: number;
  objects: number;
  overhead_bytes: number;
  max_bytes: number;
  max_objects: number;
  has_quota: boolean;
  kinds: KindUsage[];
}

export interface UsageList {
  namespace?: string;
  limit?: number;
  page?: string;
}

export interface UsageListResult {
  namespaces: Usage[];
  prefixes: Usage[];
  next: string;
}

export interface UserAdd {
  user: string;
  password?: string;
  no_password?: boolean;
  certificate_names?: string[];
}

export interface UserChangePassword {
  user: string;
  password?: string;
  current_password?: string;
}

export interface UserDelete {
  user: string;
}

export interface UserGet {
  user: string;
}

export interface UserGrantRole {
  user: string;
  role: string;
}

export interface UserInfo {
  user: string;
  roles: string[];
  no_password: boolean;
  certificate_names: string[];
}

export type UserList = Record<string, never>;

export interface UserListResult {
  users: string[];
}

export interface UserRevokeRole {
  user: string;
  role: string;
}

export interface UserSetCertificates {
  user: string;
  certificate_names: string[];
}

export interface VanishedObject {
  domain: string;
  namespace: string;
  name: string;
  last: string;
  since_ms: number;
}

export interface WaitList {
  namespace?: string;
  limit?: number;
}

export interface WaitListResult {
  awaited: Awaiting[];
  total: number;
}

export interface WaitParty {
  session: Id;
  owner: string;
  ticket: string;
  application: string;
  host: string;
  pid: number;
  since_ms: number;
  timeout_ms: number | null;
  also: string[];
  waits_with: string;
}

export interface Watch {
  key: string;
  key_encoding?: Encoding;
  range_end?: string;
  range_end_encoding?: Encoding;
  start_revision?: number;
  prev_kv?: boolean;
  no_put?: boolean;
  no_delete?: boolean;
  progress?: boolean;
  credit?: number;
  space?: number;
}

export interface WatchCancelled {
  type: "cancelled";
  code: string;
  message: string;
  compact_revision: number;
}

export interface WatchEvents {
  type: "events";
  revision: number;
  events: Event[];
}

export interface WatchProgress {
  type: "progress";
  revision: number;
}

export interface WhoAmI {
  serializable?: boolean;
  max_staleness_ms?: number;
}

/** The parameters, result and stream items of each operation. */
export interface Operations {
  "alarms.disarm": { params: AlarmDisarm; result: AlarmListResult; item: never };
  "alarms.list": { params: AlarmList; result: AlarmListResult; item: never };
  "api_keys.create": { params: ApiKeyCreate; result: ApiKeyCreateResult; item: never };
  "api_keys.list": { params: ApiKeyList; result: ApiKeyListResult; item: never };
  "api_keys.revoke": { params: ApiKeyRevoke; result: AuthResult; item: never };
  "auth.disable": { params: AuthDisable; result: AuthResult; item: never };
  "auth.enable": { params: AuthEnable; result: AuthResult; item: never };
  "auth.init": { params: AuthInit; result: AuthResult; item: never };
  "auth.login": { params: Login; result: LoginResult; item: never };
  "auth.reauthenticate": { params: Reauthenticate; result: Identity; item: never };
  "auth.status": { params: AuthStatus; result: AuthStatusResult; item: never };
  "auth.whoami": { params: WhoAmI; result: Identity; item: never };
  "cluster.blame": { params: Blame; result: BlameResult; item: never };
  "cluster.defragment": { params: Defragment; result: DefragmentResult; item: never };
  "cluster.events": { params: ClusterEvents; result: ClusterEventsResult; item: never };
  "cluster.findings": { params: ClusterFindings; result: ClusterFindingsResult; item: never };
  "cluster.grants": { params: GrantHistory; result: GrantHistoryResult; item: never };
  "cluster.hash": { params: HashKeys; result: HashKeysResult; item: never };
  "cluster.members": { params: ClusterMembers; result: ClusterMembersResult; item: never };
  "cluster.metrics": { params: ClusterMetrics; result: ClusterMetricsResult; item: never };
  "cluster.move_leader": { params: LeaderMove; result: LeaderMoveResult; item: never };
  "cluster.recent_locks": { params: RecentLockList; result: RecentLockListResult; item: never };
  "cluster.revision_at": { params: RevisionAt; result: RevisionAtResult; item: never };
  "cluster.search": { params: NameSearch; result: SearchResult; item: never };
  "cluster.slow": { params: SlowList; result: SlowListResult; item: never };
  "cluster.status": { params: ClusterStatus; result: ClusterStatusResult; item: never };
  "cluster.streams": { params: StreamList; result: StreamListResult; item: never };
  "cluster.waits": { params: WaitList; result: WaitListResult; item: never };
  "cluster.watch": { params: ClusterWatch; result: null; item: ClusterSample };
  "consumers.activity": { params: ConsumerActivityGet; result: ConsumerActivity; item: never };
  "consumers.complete": { params: MessageComplete; result: ConsumerGroupResult; item: never };
  "consumers.connected": { params: ConnectedConsumersGet; result: ConnectedConsumers; item: never };
  "consumers.dead": { params: DeadLetterList; result: DeadLetterListResult; item: never };
  "consumers.drop": { params: DeadLetterDrop; result: DeadLetterResult; item: never };
  "consumers.drop_all": { params: DeadLetterDropAll; result: DeadLetterCount; item: never };
  "consumers.excess": { params: ConsumerExcessGet; result: Excess; item: never };
  "consumers.follow": { params: ConsumerGroupFollow; result: null; item: MessagesReady };
  "consumers.get": { params: ConsumerGroupGet; result: ConsumerGroupInfo; item: never };
  "consumers.in_flight": { params: InFlightList; result: InFlightListResult; item: never };
  "consumers.list": { params: ConsumerGroupList; result: ConsumerGroupListResult; item: never };
  "consumers.oldest": { params: OldestWaitingGet; result: OldestWaiting; item: never };
  "consumers.positions": { params: ConsumerPositionList; result: ConsumerPositionListResult; item: never };
  "consumers.remove": { params: ConsumerGroupRemove; result: ConsumerGroupResult; item: never };
  "consumers.replay": { params: DeadLetterReplay; result: DeadLetterResult; item: never };
  "consumers.replay_all": { params: DeadLetterReplayAll; result: DeadLetterCount; item: never };
  "consumers.rewind": { params: ConsumerGroupRewind; result: ConsumerGroupResult; item: never };
  "consumers.set": { params: ConsumerGroupSet; result: ConsumerGroupSetResult; item: never };
  "consumers.settle": { params: MessageSettle; result: MessagesSettled; item: never };
  "consumers.take": { params: MessageTake; result: MessagesTaken; item: never };
  "discovery.get": { params: DiscoveryGet; result: DiscoveryInfo; item: never };
  "discovery.new": { params: DiscoveryNew; result: DiscoveryNewResult; item: never };
  "discovery.register": { params: DiscoveryRegister; result: DiscoveryInfo; item: never };
  "elections.campaign": { params: ElectionCampaign; result: TicketState; item: TicketState };
  "elections.cancel": { params: ElectionCancel; result: ElectionResult; item: never };
  "elections.get": { params: ElectionGet; result: ElectionInfo; item: never };
  "elections.hand_over": { params: ElectionHandOver; result: HandOverResult; item: never };
  "elections.list": { params: ElectionList; result: ElectionListResult; item: never };
  "elections.observe": { params: ElectionObserve; result: null; item: ElectionChange };
  "elections.proclaim": { params: ElectionProclaim; result: ElectionResult; item: never };
  "elections.resign": { params: ElectionResign; result: ElectionResult; item: never };
  "elections.ticket": { params: ElectionTicket; result: TicketReport; item: TicketState };
  "groups.arrive": { params: GroupArrive; result: GroupState; item: never };
  "groups.follow": { params: GroupFollow; result: null; item: GroupState };
  "groups.get": { params: GroupGet; result: GroupInfo; item: never };
  "groups.join": { params: GroupJoin; result: TicketState; item: TicketState };
  "groups.leave": { params: GroupLeave; result: GroupResult; item: never };
  "groups.list": { params: GroupList; result: GroupListResult; item: never };
  "groups.remove": { params: GroupRemove; result: GroupResult; item: never };
  "groups.ticket": { params: GroupTicket; result: TicketState; item: TicketState };
  "hello": { params: Hello; result: HelloResult; item: never };
  "jobs.abandon": { params: JobAbandon; result: JobResult; item: never };
  "jobs.finish": { params: JobFinish; result: JobResult; item: never };
  "jobs.follow": { params: JobFollow; result: null; item: JobInfo };
  "jobs.forget": { params: JobForget; result: JobResult; item: never };
  "jobs.get": { params: JobGet; result: JobInfo; item: never };
  "jobs.list": { params: JobList; result: JobListResult; item: never };
  "jobs.start": { params: JobStart; result: JobStartResult; item: never };
  "kv.compact": { params: Compact; result: CompactResult; item: never };
  "kv.delete": { params: Delete; result: DeleteResult; item: never };
  "kv.put": { params: Put; result: PutResult; item: never };
  "kv.range": { params: Range; result: RangeResult; item: never };
  "kv.txn": { params: Txn; result: TxnResult; item: never };
  "last_will": { params: LastWill; result: null; item: never };
  "latches.arrive": { params: LatchArrive; result: LatchArriveResult; item: never };
  "latches.follow": { params: LatchFollow; result: null; item: LatchState };
  "latches.get": { params: LatchGet; result: LatchInfo; item: never };
  "latches.list": { params: LatchList; result: LatchListResult; item: never };
  "latches.reset": { params: LatchReset; result: LatchResult; item: never };
  "leases.grant": { params: LeaseGrant; result: LeaseGrantResult; item: never };
  "leases.keepalive": { params: LeaseKeepAlive; result: LeaseKeepAliveResult; item: never };
  "leases.list": { params: LeaseList; result: LeaseListResult; item: never };
  "leases.revoke": { params: LeaseRevoke; result: LeaseRevokeResult; item: never };
  "leases.ttl": { params: LeaseTimeToLive; result: LeaseInfo; item: never };
  "limits.cancel": { params: LimitCancel; result: LimitResult; item: never };
  "limits.charge": { params: LimitCharge; result: LimitResult; item: never };
  "limits.get": { params: LimitGet; result: LimitInfo; item: never };
  "limits.list": { params: LimitList; result: LimitListResult; item: never };
  "limits.remove": { params: LimitRemove; result: LimitResult; item: never };
  "limits.resize": { params: LimitResize; result: LimitResult; item: never };
  "limits.settle": { params: LimitSettle; result: LimitResult; item: never };
  "limits.take": { params: LimitTake; result: TicketState; item: TicketState };
  "limits.ticket": { params: LimitTicket; result: TicketState; item: TicketState };
  "locks.acquire": { params: LockAcquire; result: TicketState; item: TicketState };
  "locks.cancel": { params: LockCancel; result: LockReleaseResult; item: never };
  "locks.force_release": { params: LockForceRelease; result: LockReleaseResult; item: never };
  "locks.get": { params: LockGet; result: LockInfo; item: never };
  "locks.hand_over": { params: LockHandOver; result: HandOverResult; item: never };
  "locks.list": { params: LockList; result: LockListResult; item: never };
  "locks.release": { params: LockRelease; result: LockReleaseResult; item: never };
  "locks.share": { params: LockShare; result: TicketState; item: never };
  "locks.ticket": { params: LockTicket; result: TicketReport; item: TicketState };
  "locks.txn": { params: LockTxn; result: TxnResult; item: never };
  "members.add": { params: MemberAdd; result: MemberChangeResult; item: never };
  "members.promote": { params: MemberPromote; result: MemberChangeResult; item: never };
  "members.remove": { params: MemberRemove; result: MemberChangeResult; item: never };
  "members.update": { params: MemberUpdate; result: MemberChangeResult; item: never };
  "namespaces.add": { params: NamespaceAdd; result: NamespaceAddResult; item: never };
  "namespaces.list": { params: NamespaceList; result: NamespaceListResult; item: never };
  "namespaces.remove": { params: NamespaceRemove; result: NamespaceRemoveResult; item: never };
  "ping": { params: Ping; result: null; item: never };
  "quotas.remove": { params: QuotaRemove; result: QuotaResult; item: never };
  "quotas.set": { params: QuotaPut; result: QuotaResult; item: never };
  "quotas.usage": { params: UsageList; result: UsageListResult; item: never };
  "role_rules.add": { params: RoleRuleAdd; result: AuthResult; item: never };
  "role_rules.delete": { params: RoleRuleDelete; result: AuthResult; item: never };
  "role_rules.list": { params: RoleRuleList; result: RoleRuleListResult; item: never };
  "roles.add": { params: RoleAdd; result: AuthResult; item: never };
  "roles.delete": { params: RoleDelete; result: AuthResult; item: never };
  "roles.get": { params: RoleGet; result: RoleInfo; item: never };
  "roles.grant": { params: RoleGrant; result: AuthResult; item: never };
  "roles.list": { params: RoleList; result: RoleListResult; item: never };
  "roles.revoke": { params: RoleRevoke; result: AuthResult; item: never };
  "schedules.begin": { params: ScheduleBegin; result: ScheduledRunInfo; item: never };
  "schedules.cancel": { params: ScheduleCancel; result: ScheduleResult; item: never };
  "schedules.finish": { params: ScheduleFinish; result: ScheduleResult; item: never };
  "schedules.get": { params: ScheduleGet; result: ScheduleInfo; item: never };
  "schedules.join": { params: ScheduleJoin; result: TicketState; item: TicketState };
  "schedules.list": { params: ScheduleList; result: ScheduleListResult; item: never };
  "schedules.pause": { params: SchedulePause; result: ScheduleResult; item: never };
  "schedules.remove": { params: ScheduleRemove; result: ScheduleResult; item: never };
  "schedules.resume": { params: ScheduleResume; result: ScheduleResult; item: never };
  "schedules.run": { params: ScheduleRun; result: ScheduleRunResult; item: never };
  "schedules.set": { params: ScheduleSet; result: ScheduleResult; item: never };
  "schedules.ticket": { params: ScheduleTicket; result: TicketState; item: TicketState };
  "semaphores.acquire": { params: SemaphoreAcquire; result: TicketState; item: TicketState };
  "semaphores.cancel": { params: SemaphoreCancel; result: SemaphoreResult; item: never };
  "semaphores.get": { params: SemaphoreGet; result: SemaphoreInfo; item: never };
  "semaphores.list": { params: SemaphoreList; result: SemaphoreListResult; item: never };
  "semaphores.release": { params: SemaphoreRelease; result: SemaphoreResult; item: never };
  "semaphores.remove": { params: SemaphoreRemove; result: SemaphoreResult; item: never };
  "semaphores.resize": { params: SemaphoreResize; result: SemaphoreResult; item: never };
  "semaphores.ticket": { params: SemaphoreTicket; result: TicketState; item: TicketState };
  "services.departed": { params: DepartedServiceList; result: DepartedServiceListResult; item: never };
  "services.deregister": { params: ServiceDeregister; result: ServiceResult; item: never };
  "services.discover": { params: ServiceDiscover; result: ServiceDiscoverResult; item: never };
  "services.history": { params: ServiceHistory; result: ServiceHistoryResult; item: never };
  "services.list": { params: ServiceList; result: ServiceListResult; item: never };
  "services.owner": { params: ServiceOwner; result: Instance; item: never };
  "services.register": { params: ServiceRegister; result: ServiceRegisterResult; item: never };
  "services.set_status": { params: ServiceSetStatus; result: ServiceResult; item: never };
  "services.watch": { params: ServiceWatch; result: null; item: ServiceSnapshot | ServiceChange };
  "sessions.close": { params: SessionClose; result: LeaseRevokeResult; item: never };
  "sessions.get": { params: SessionGet; result: SessionInfo; item: never };
  "sessions.list": { params: SessionList; result: SessionListResult; item: never };
  "sessions.open": { params: SessionOpen; result: SessionOpenResult; item: never };
  "stream.cancel": { params: Cancel; result: null; item: never };
  "stream.credit": { params: Credit; result: null; item: never };
  "topics.cancel": { params: PlannedMessageCancel; result: TopicResult; item: never };
  "topics.create": { params: TopicCreate; result: TopicResult; item: never };
  "topics.delete": { params: TopicDelete; result: TopicResult; item: never };
  "topics.delete_rule": { params: RetentionRuleDelete; result: TopicResult; item: never };
  "topics.drain": { params: TopicDrain; result: null; item: never };
  "topics.excess": { params: TopicExcessGet; result: Excess; item: never };
  "topics.get": { params: TopicGet; result: TopicInfo; item: never };
  "topics.last": { params: TopicLast; result: TopicLastResult; item: never };
  "topics.list": { params: TopicList; result: TopicListResult; item: never };
  "topics.listen": { params: TopicListen; result: null; item: SignalBatch | SignalsLost };
  "topics.planned": { params: PlannedMessageList; result: PlannedMessageListResult; item: never };
  "topics.publish": { params: TopicPublish; result: TopicPublishResult; item: never };
  "topics.publish_many": { params: TopicPublishMany; result: TopicPublishManyResult; item: never };
  "topics.read": { params: TopicRead; result: TopicReadResult; item: never };
  "topics.reply": { params: TopicReply; result: null; item: never };
  "topics.request": { params: TopicRequest; result: TopicAnswer; item: never };
  "topics.rules": { params: RetentionRuleList; result: RetentionRuleListResult; item: never };
  "topics.serve": { params: TopicServe; result: null; item: TopicQuestion };
  "topics.set_rule": { params: RetentionRuleSet; result: TopicResult; item: never };
  "topics.signal": { params: SignalSend; result: null; item: never };
  "topics.subscribe": { params: TopicSubscribe; result: null; item: TopicMessages | TopicGap | TopicReady };
  "topics.subscribers": { params: TopicSubscribers; result: TopicSubscribersResult; item: never };
  "users.add": { params: UserAdd; result: AuthResult; item: never };
  "users.change_password": { params: UserChangePassword; result: AuthResult; item: never };
  "users.delete": { params: UserDelete; result: AuthResult; item: never };
  "users.get": { params: UserGet; result: UserInfo; item: never };
  "users.grant_role": { params: UserGrantRole; result: AuthResult; item: never };
  "users.list": { params: UserList; result: UserListResult; item: never };
  "users.revoke_role": { params: UserRevokeRole; result: AuthResult; item: never };
  "users.set_certificates": { params: UserSetCertificates; result: AuthResult; item: never };
  "watch.create": { params: Watch; result: null; item: WatchEvents | WatchProgress | WatchCancelled };
  "watch.progress": { params: Progress; result: null; item: never };
}

/** Operations that are applied at most once; resend them only under their old id. */
export const CHANGES: ReadonlySet<string> = /* @__PURE__ */ new Set([
  "api_keys.create",
  "api_keys.revoke",
  "auth.disable",
  "auth.enable",
  "auth.init",
  "consumers.complete",
  "consumers.drop",
  "consumers.remove",
  "consumers.replay",
  "consumers.rewind",
  "consumers.set",
  "consumers.settle",
  "consumers.take",
  "discovery.new",
  "discovery.register",
  "elections.campaign",
  "elections.cancel",
  "elections.hand_over",
  "elections.proclaim",
  "elections.resign",
  "groups.arrive",
  "groups.join",
  "groups.leave",
  "groups.remove",
  "jobs.abandon",
  "jobs.finish",
  "jobs.forget",
  "jobs.start",
  "kv.compact",
  "kv.delete",
  "kv.put",
  "kv.txn",
  "latches.arrive",
  "latches.reset",
  "leases.grant",
  "leases.revoke",
  "limits.cancel",
  "limits.charge",
  "limits.remove",
  "limits.resize",
  "limits.settle",
  "limits.take",
  "locks.acquire",
  "locks.cancel",
  "locks.force_release",
  "locks.hand_over",
  "locks.release",
  "locks.share",
  "locks.txn",
  "members.add",
  "members.promote",
  "members.remove",
  "members.update",
  "namespaces.add",
  "namespaces.remove",
  "quotas.remove",
  "quotas.set",
  "role_rules.add",
  "role_rules.delete",
  "roles.add",
  "roles.delete",
  "roles.grant",
  "roles.revoke",
  "schedules.begin",
  "schedules.cancel",
  "schedules.finish",
  "schedules.join",
  "schedules.pause",
  "schedules.remove",
  "schedules.resume",
  "schedules.run",
  "schedules.set",
  "semaphores.acquire",
  "semaphores.cancel",
  "semaphores.release",
  "semaphores.remove",
  "semaphores.resize",
  "services.deregister",
  "services.register",
  "services.set_status",
  "sessions.close",
  "sessions.open",
  "topics.cancel",
  "topics.create",
  "topics.delete",
  "topics.delete_rule",
  "topics.publish",
  "topics.publish_many",
  "topics.set_rule",
  "users.add",
  "users.change_password",
  "users.delete",
  "users.grant_role",
  "users.revoke_role",
  "users.set_certificates",
]);

/** The operations that bypass the log; never resend them. */
export const SENT_ONCE: ReadonlySet<string> = /* @__PURE__ */ new Set(["consumers.drop_all", "consumers.replay_all", "last_will", "topics.drain", "topics.reply", "topics.request", "topics.signal"]);

/** The actions of domain permissions. */
export const ACTIONS = ["lock:acquire", "lock:read", "lock:force-release", "service:register", "service:read", "service:operate", "topic:publish", "topic:read", "topic:subscribe", "topic:operate", "election:campaign", "election:read", "election:operate", "job:run", "job:read", "job:operate", "discovery:create", "discovery:join", "limit:take", "limit:read", "limit:operate", "schedule:serve", "schedule:read", "schedule:operate", "session:open", "session:read", "session:operate", "lease:use", "quota:read", "cluster:read", "cluster:admin", "auth:admin", "backup:save"] as const;
export type Action = (typeof ACTIONS)[number];
/** The actions whose objects have no namespace, or no name. */
export const WITHOUT_NAMESPACE: readonly string[] = ["auth:admin", "backup:save", "cluster:admin", "cluster:read", "lease:use", "session:open", "session:operate", "session:read"];
export const WITHOUT_NAME: readonly string[] = ["auth:admin", "backup:save", "cluster:admin", "cluster:read", "discovery:create", "discovery:join", "lease:use", "quota:read"];

/** The domains with grants, which therefore have a history of holders. */
export const GRANT_DOMAINS = ["locks", "semaphores", "elections", "groups", "jobs", "schedules"] as const;
export type GrantDomain = (typeof GRANT_DOMAINS)[number];

/** The operations that have each of the common parameters. */
export const OPERATIONS_WITH = {
  namespace: ["cluster.blame", "cluster.grants", "cluster.recent_locks", "cluster.search", "cluster.waits", "consumers.activity", "consumers.complete", "consumers.connected", "consumers.dead", "consumers.drop", "consumers.drop_all", "consumers.excess", "consumers.follow", "consumers.get", "consumers.in_flight", "consumers.list", "consumers.oldest", "consumers.positions", "consumers.remove", "consumers.replay", "consumers.replay_all", "consumers.rewind", "consumers.set", "consumers.settle", "consumers.take", "discovery.get", "discovery.new", "discovery.register", "elections.campaign", "elections.cancel", "elections.get", "elections.hand_over", "elections.list", "elections.observe", "elections.proclaim", "elections.resign", "elections.ticket", "groups.arrive", "groups.follow", "groups.get", "groups.join", "groups.leave", "groups.list", "groups.remove", "groups.ticket", "jobs.abandon", "jobs.finish", "jobs.follow", "jobs.forget", "jobs.get", "jobs.list", "jobs.start", "latches.arrive", "latches.follow", "latches.get", "latches.list", "latches.reset", "limits.cancel", "limits.charge", "limits.get", "limits.list", "limits.remove", "limits.resize", "limits.settle", "limits.take", "limits.ticket", "locks.acquire", "locks.cancel", "locks.force_release", "locks.get", "locks.hand_over", "locks.list", "locks.release", "locks.share", "locks.ticket", "locks.txn", "namespaces.add", "namespaces.remove", "quotas.remove", "quotas.set", "quotas.usage", "schedules.begin", "schedules.cancel", "schedules.finish", "schedules.get", "schedules.join", "schedules.list", "schedules.pause", "schedules.remove", "schedules.resume", "schedules.run", "schedules.set", "schedules.ticket", "semaphores.acquire", "semaphores.cancel", "semaphores.get", "semaphores.list", "semaphores.release", "semaphores.remove", "semaphores.resize", "semaphores.ticket", "services.departed", "services.deregister", "services.discover", "services.history", "services.list", "services.owner", "services.register", "services.set_status", "services.watch", "topics.cancel", "topics.create", "topics.delete", "topics.delete_rule", "topics.drain", "topics.excess", "topics.get", "topics.last", "topics.list", "topics.listen", "topics.planned", "topics.publish", "topics.publish_many", "topics.read", "topics.reply", "topics.request", "topics.rules", "topics.serve", "topics.set_rule", "topics.signal", "topics.subscribe", "topics.subscribers"],
  page: ["consumers.dead", "consumers.in_flight", "consumers.list", "consumers.positions", "elections.list", "groups.list", "jobs.list", "latches.list", "leases.list", "limits.list", "locks.list", "namespaces.list", "quotas.usage", "schedules.list", "semaphores.list", "services.discover", "services.list", "sessions.list", "topics.last", "topics.list", "topics.planned"],
  revision: ["cluster.hash", "consumers.get", "consumers.list", "discovery.get", "elections.get", "elections.list", "groups.get", "groups.list", "jobs.get", "jobs.list", "kv.compact", "kv.range", "latches.get", "latches.list", "limits.get", "limits.list", "locks.get", "locks.list", "schedules.get", "schedules.list", "semaphores.get", "semaphores.list", "services.discover", "services.list", "topics.get", "topics.list", "topics.rules"],
  serializable: ["auth.whoami", "consumers.dead", "consumers.get", "consumers.in_flight", "consumers.list", "consumers.oldest", "consumers.positions", "elections.get", "elections.list", "groups.get", "groups.list", "jobs.get", "jobs.list", "kv.range", "latches.get", "latches.list", "limits.get", "limits.list", "locks.get", "locks.list", "schedules.get", "schedules.list", "semaphores.get", "semaphores.list", "services.discover", "services.list", "topics.get", "topics.last", "topics.list", "topics.planned", "topics.read", "topics.rules"],
};
