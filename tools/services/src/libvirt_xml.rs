//! The vhost-user disks in a guest's XML.

pub fn disk(socket: &str, target: &str, queues: u16) -> String {
    let socket = escape(socket);
    format!(
        "\
<disk type='vhostuser' device='disk'>
  <driver name='qemu' type='raw' queues='{queues}'/>
  <source type='unix' path='{socket}'>
    <reconnect enabled='yes' timeout='1'/>
  </source>
  <target dev='{target}' bus='virtio'/>
</disk>"
    )
}

/// The sockets of a domain's vhost-user disks. This reads only what libvirt has written, which has a fixed form.
pub fn sockets(xml: &str) -> impl Iterator<Item = &str> {
    let disks = xml.split("<disk type='vhostuser'").skip(1);
    disks.filter_map(|disk| between(disk.split_once("</disk>")?.0, " path='", "'"))
}

pub fn with_socket(xml: &str, old: &str, new: &str) -> String {
    xml.replace(&format!(" path='{old}'"), &format!(" path='{}'", escape(new)))
}

/// The user and the group that QEMU will run as, if libvirt has told them.
pub fn identity(xml: &str) -> Option<(&str, &str)> {
    // The labels of devices come earlier.
    let label = between(xml.rsplit_once("</devices>")?.1, " model='dac'", "</seclabel>")?;
    let (user, group) = between(label, "<label>", "</label>")?.split_once(':')?;
    Some((user.trim_start_matches('+'), group.trim_start_matches('+')))
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('\'', "&apos;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_devices_are_not_taken_for_volumes() {
        let others = "<disk type='file'><source path='/b'/></disk><interface type='vhostuser'><source path='/c'/>";
        let xml = [disk("/a", "vda", 1), others.into(), disk("/ab", "vdb", 1)].concat();
        assert_eq!(sockets(&with_socket(&xml, "/a", "/d")).collect::<Vec<_>>(), ["/d", "/ab"]);
    }

    #[test]
    fn a_path_cannot_end_its_attribute() {
        assert!(disk("/a'><b&/v.sock", "vdb", 1).contains("path='/a&apos;&gt;&lt;b&amp;/v.sock'>"));
    }
}
