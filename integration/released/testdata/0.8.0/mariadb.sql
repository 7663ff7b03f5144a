CREATE DATABASE gavel;
USE gavel;
CREATE TABLE `branch` (
  `number` bigint(20) unsigned NOT NULL AUTO_INCREMENT,
  `name` varbinary(44) NOT NULL,
  `db` varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  `connection` bigint(20) unsigned NOT NULL,
  `user` varchar(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  `made` timestamp(6) NOT NULL DEFAULT current_timestamp(6),
  PRIMARY KEY (`number`),
  UNIQUE KEY `name` (`name`)
) ENGINE=InnoDB AUTO_INCREMENT=6 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
INSERT INTO branch VALUES ('1', 'gavel1.0000000vsjde.0000000000007.1', 'bank', '6', 'root@localhost', '2027-01-09 18:25:16.809384');
CREATE TABLE `horizon` (
  `log` bigint(20) unsigned NOT NULL,
  `db` int(10) unsigned NOT NULL,
  `low` bigint(20) unsigned NOT NULL,
  PRIMARY KEY (`log`,`db`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
INSERT INTO horizon VALUES ('29149614', '3630219130', '5');
CREATE TABLE `identity` (
  `one` tinyint(4) NOT NULL,
  `system` bigint(20) unsigned NOT NULL,
  `high` bigint(20) unsigned NOT NULL DEFAULT 0,
  `writes` bigint(20) unsigned NOT NULL DEFAULT 0,
  PRIMARY KEY (`one`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
INSERT INTO identity VALUES ('1', '863777998565873751', '4', '5');
CREATE TABLE `resolver` (
  `log` bigint(20) unsigned NOT NULL,
  `db` int(10) unsigned NOT NULL,
  `epoch` bigint(20) unsigned NOT NULL,
  `instance` varchar(32) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  PRIMARY KEY (`log`,`db`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
INSERT INTO resolver VALUES ('29149614', '3630219130', '3', 'M32PHXDL');
CREATE DATABASE bank;
USE bank;
CREATE TABLE `votes` (
  `votes` text DEFAULT NULL
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
INSERT INTO votes VALUES ('01000000001BCC89AE8000000000000007040101C4F9E1D291B2A5BC58FAFE82C30D01010100000201C4F9E1D291B2A5BC58FAFE82C30D01020200000401C4F9E1D291B2A5BC58FAFE82C30D01030300000501C4F9E1D291B2A5BC58FAFE82C30D0104040000');
