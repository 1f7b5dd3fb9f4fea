//! Settings in the environment, and in the files of the AWS tools.

use std::path::PathBuf;

pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// A setting of the selected profile in the configuration file.
pub fn configured(key: &str) -> Option<String> {
    in_file("AWS_CONFIG_FILE", ".aws/config", key)
}

/// The secret that belongs to an access key.
pub fn secret_key(access_key: &str) -> Option<String> {
    let sources: [fn(&str) -> Option<String>; 3] = [
        |key| variable(&key.to_uppercase()),
        |key| in_file("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials", key),
        configured,
    ];
    let source = sources.iter().find(|get| get("aws_access_key_id").is_some_and(|found| found == access_key))?;
    source("aws_secret_access_key")
}

fn in_file(path_variable: &str, in_home: &str, key: &str) -> Option<String> {
    let path = variable(path_variable).map(PathBuf::from);
    let text = levee_file::read_text(path.or_else(|| Some(std::env::home_dir()?.join(in_home)))?).ok()?;
    profile_setting(&text, &variable("AWS_PROFILE").unwrap_or("default".into()), key)
}

/// The default profile, and all in the file of credentials, have no prefix.
fn profile_setting(config: &str, profile: &str, key: &str) -> Option<String> {
    let config = ini::Ini::load_from_str_noescape(config).ok()?;
    let section = config.section(Some(format!("profile {profile}"))).or_else(|| config.section(Some(profile)));
    section?.get(key).map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_comes_from_the_selected_profile() {
        let config = "[default]\nregion = eu-west-1\ns3 =\n  max_bandwidth = 5MB/s\n[profile far]\nregion=ap-east-1\n";
        let region = |profile| profile_setting(config, profile, "region");
        assert_eq!([region("default"), region("far")], [Some("eu-west-1".into()), Some("ap-east-1".into())]);
        assert_eq!(region("other"), None);
    }
}
