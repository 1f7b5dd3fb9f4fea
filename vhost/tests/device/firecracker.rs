//! The messages of Firecracker, which negotiates little and has no in-flight region.

use crate::common::front::{FREE, Front, Vm, WRITE_OUT};
use crate::common::held::{CAPACITY, Desk, Verdict};
use vhost::VhostBackend;
use vhost::vhost_user::message::{VhostUserConfigFlags, VhostUserProtocolFeatures};
use vhost::vhost_user::{Frontend, VhostUserFrontend};

/// VERSION_1, the protocol features, and EVENT_IDX.
const FEATURES: u64 = 1 << 32 | 1 << 30 | 1 << 29;
const CONFIG_LEN: usize = 60;

#[test]
fn a_front_end_with_only_the_config_feature_is_served() {
    let (mut vm, desk) = (Vm::new(256), Desk::new(Verdict::Complete));
    let served = desk.serve();
    let mut frontend = Frontend::connect(served.socket(), 1).unwrap();
    frontend.set_owner().unwrap();
    assert_eq!(frontend.get_features().unwrap() & FEATURES, FEATURES);
    frontend.get_protocol_features().unwrap();
    frontend.set_protocol_features(VhostUserProtocolFeatures::CONFIG).unwrap();
    let flags = VhostUserConfigFlags::WRITABLE;
    let (_, config) = frontend.get_config(0, CONFIG_LEN as u32, flags, &[0; CONFIG_LEN]).unwrap();
    assert_eq!(config[..8], (CAPACITY / 512).to_le_bytes());

    frontend.set_features(FEATURES).unwrap();
    let mut front = Front::new(frontend);
    vm.share_memory(&mut front);
    vm.start_ring(&mut front);
    let status = vm.request(0, FREE, WRITE_OUT, 1, 512);
    vm.submit(0);
    front.kick();
    assert_eq!((front.completion(&mut vm), vm.byte(status)), ((0, 1), 0));
    assert_eq!(desk.writes().len(), 1);
}
